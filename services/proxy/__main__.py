"""Starts a proxy. Signals end it from here on, also during the slow imports."""

from quorate.node.process.default_signals import end_on_signals

if __name__ == "__main__":
    end_on_signals()
    from quorate.proxy.commands import cli

    cli(prog_name="quorate")
