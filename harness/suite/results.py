"""The file in which a run of pytest leaves its failures."""

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self


@dataclass
class Failures:
    """The failures of one run: ids of tests, or sentences about the whole run."""

    late: list[str] = field(default_factory=list)  # missed deadlines
    found: list[str] = field(default_factory=list)  # all others

    def write(self, path: Path) -> None:
        path.write_text(json.dumps(asdict(self)))

    @classmethod
    def read(cls, path: Path) -> Self:
        return cls(**json.loads(path.read_text()))
