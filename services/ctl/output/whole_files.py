"""Files that a reader sees whole or not at all."""

import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO


def replace_file(path: Path, content: BinaryIO) -> None:
    """Replace a file, or the target of a link, at once. Mode and owner stay; only its owner may read a new file."""
    target = path.resolve()
    descriptor, name = tempfile.mkstemp(dir=target.parent, prefix=".draft-")
    try:
        with os.fdopen(descriptor, "wb") as file:
            shutil.copyfileobj(content, file)
            file.flush()
            os.fsync(file)
        if target.exists():
            state = target.stat()
            with suppress(PermissionError):  # only root may give a file away
                os.chown(name, state.st_uid, state.st_gid)
            shutil.copymode(target, name)
        Path(name).replace(target)
    finally:
        Path(name).unlink(missing_ok=True)
