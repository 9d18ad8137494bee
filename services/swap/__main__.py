"""The step of the launcher that converts etcd's data: `python -m quorate.swap SETTINGS COMMAND...`.

The launcher replaces itself by this program and passes on its locks. SETTINGS is JSON. Afterwards this process becomes
COMMAND, which is the launcher again.
"""

from __future__ import annotations

import json
import sqlite3
import sys

from quorate.consensus.log.wal import NoSpace
from quorate.node import logs
from quorate.node.disk.space import is_full
from quorate.node.launcher import exec_chain
from quorate.node.process.default_signals import end_on_signals
from quorate.node.settings.config import Config
from quorate.storage.db.database import DiskFull
from quorate.storage.db.schema import DamagedDatabase
from quorate.swap import probes
from quorate.swap.conversion import convert
from quorate.swap.etcd_log import DamagedEtcdLog
from quorate.swap.refusal import REPLACE, SwapRefused


def attempt(config: Config) -> str:
    """Convert the member. Returns the reason of a failure with its cure; empty after a success."""
    too_full = "the disk is too full: free the size of etcd's database and 200 MB more"
    try:
        convert(config)
    except SwapRefused as refusal:
        return str(refusal)
    except DamagedEtcdLog as damage:
        return f"its log is damaged ({damage}): {REPLACE}"
    except (NoSpace, DiskFull):
        return too_full
    except sqlite3.OperationalError as error:
        return too_full if error.sqlite_errorcode == sqlite3.SQLITE_FULL else f"{error}: check the disk, and retry"
    except OSError as error:
        return too_full if is_full(error) else f"{error}: mend that, and retry"
    except (ValueError, LookupError, TypeError, DamagedDatabase) as damage:
        return f"its database or its snapshot is damaged ({damage}): {REPLACE}"
    return ""


def main() -> None:
    end_on_signals()
    config = Config(**json.loads(sys.argv[1]))
    logs.start(config, "node")
    with probes.answering(config):
        failure = attempt(config)
    if failure:
        sys.exit(f"quorate: cannot take over {config.data_dir} (--data-dir) from etcd, because {failure}")
    exec_chain.exec_launcher(sys.argv[2:])


if __name__ == "__main__":
    main()
