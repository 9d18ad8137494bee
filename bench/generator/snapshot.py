"""`python -m bench.generator.snapshot ENDPOINT`: take a backup and discard it."""

import sys

import grpc

from bench.generator import messages

if __name__ == "__main__":
    with grpc.insecure_channel(sys.argv[1], options=[("grpc.max_receive_message_length", -1)]) as channel:
        for _ in channel.unary_stream(messages.SNAPSHOT)(b""):
            pass
