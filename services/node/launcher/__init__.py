"""The parts of `launch` and `supervise`: checks before the start, locks, output and the watchdog."""
