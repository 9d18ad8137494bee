"""The entry point of `quorate`. It imports the launcher only after SIGTERM has an effect, also in process 1."""

from quorate.node.process.default_signals import end_on_signals


def main() -> None:
    end_on_signals()
    from quorate.node import launch

    launch.main()
