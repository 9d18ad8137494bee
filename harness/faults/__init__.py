"""Faults for single tests: failing writes, kills at system calls, floods of frames."""
