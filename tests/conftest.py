"""Settings for all tests."""

import os

# A new node fills two segments of its log with zeros. That is 128 MiB at their usual size, for each of many nodes.
os.environ.setdefault("QUORATE_WAL_SEGMENT_BYTES", str(8 << 20))
