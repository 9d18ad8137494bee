"""The number of disk images and their seed."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness import seeds

IMAGES = int(os.environ.get("QUORATE_CRASH_IMAGES", "3000"))
SEED = seeds.fixed(1)
MEMORY = Path("/dev/shm")


@contextmanager
def scratch() -> Iterator[Path]:
    """A directory in memory, if the system supports that, because each image is read only once."""
    with tempfile.TemporaryDirectory(prefix="quorate-images-", dir=MEMORY if MEMORY.is_dir() else None) as path:
        yield Path(path)
