"""The default effect of SIGTERM and SIGINT, which the kernel does not apply to process 1 of a container."""

import os
import signal
from typing import Final

STOP_SIGNALS: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGQUIT)


def end_on_signals() -> None:
    """End this process at once at SIGTERM and SIGINT, until other handlers are installed."""
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, _end if os.getpid() == 1 else signal.SIG_DFL)
    accept_signals()


def accept_signals() -> None:
    """Deliver the stop signals, also those that `launcher/exec_chain.py` or the image has blocked."""
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def _end(number: int, _frame: object) -> None:
    os._exit(128 + number)
