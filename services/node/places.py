"""Names of environment variables and files on which launcher, supervisor and services agree."""

from typing import Final

CONFIG_VARIABLE: Final = "QUORATE_CONFIG"  # the rendered settings
RUN_DIR_VARIABLE: Final = "QUORATE_RUN_DIR"  # directory of sockets, locks and the last log lines
RUN_LOCK_VARIABLE: Final = "QUORATE_RUN_LOCK"  # descriptor of the run directory's lock; the supervisor inherits it
PYTHON_VARIABLE: Final = "QUORATE_PYTHON"  # the interpreter of the services
API_MORE_VARIABLE: Final = "QUORATE_API_MORE"  # number of api workers beyond the first
BACKUPS_VARIABLE: Final = "QUORATE_BACKUPS"  # number of backup processes: 1 with --backup-to, else 0
STEWARDS_VARIABLE: Final = "QUORATE_STEWARDS"  # number of stewards: 1 with --roster or --root-password-file, else 0
WORKER_VARIABLE: Final = "QUORATE_WORKER"  # number of a process among the workers of one service
SUPERVISOR_PID_VARIABLE: Final = "QUORATE_SUPERVISOR_PID"  # the process after whose end the kernel kills the services
BOARD_VARIABLE: Final = "QUORATE_BOARD"  # descriptor of the memory that the processes of a node share
INIT_SOCKET_VARIABLE: Final = "QUORATE_INIT_SOCKET"  # systemd's NOTIFY_SOCKET; the services get another socket
SUPERVISOR_FILE_VARIABLE: Final = "QUORATE_SUPERVISORD_CONF"  # another supervisord.conf, set by the operator
SEGMENT_VARIABLE: Final = "QUORATE_WAL_SEGMENT_BYTES"  # for tests on small disks
TITLE_VARIABLE: Final = "QUORATE_TITLE"  # JSON: the command line that the first process shows, if not its own

FATAL_FILE: Final = "fatal"  # in the run directory: the reason why the node has to stop, written by a service
NOTIFY_FILE: Final = "notify.sock"  # in the run directory: the supervisor's socket for reports of readiness
SUPERVISOR_SOCKET: Final = "supervisor.sock"  # in the run directory; supervisord.conf names it too
CALLS_SOCKET: Final = "calls.sock"  # in the run directory: socket of the first api worker, for clients on the peer port
MEMBER_SOCKET: Final = "member.sock"  # in the run directory: socket of the first api worker, for the backup process
BACKUP_SOCKET: Final = "backup.sock"  # in the run directory: socket of the backup process, for the api workers
BACKUP_STATE_FILE: Final = "backup.json"  # in the run directory: the last report of the backup process
TIMESTAMPS_FILE: Final = "backup.seen"  # in the run directory: the times of revisions that are not shipped yet
LEDGER_FILE: Final = "counters.json"  # in the run directory: the counts of processes that have ended
ALLOWANCES_FILE: Final = "api.allowances"  # in the run directory: the use of the limits, shared by the api workers
SETTLED_FILE: Final = "settled"  # in the run directory: the steward's sign that clients may come
RENDERED_FILE: Final = "config.json"  # in the run directory
LOCK_FILE: Final = "lock"  # in the run directory, locked while the node runs
ADOPTION: Final = "adoption"  # in the data directory, while a directory of etcd is converted
# Beside a restored database: the backup's history that it came from, or nothing. That cluster may still write there.
RESTORED_FROM: Final = "restored-from"
ETCDS_MEMBER: Final = "member.etcd"  # in the data directory: the original of a converted directory
CONVERTING: Final = "converting"  # beside the database and beside the log, while the files of an etcd are converted
REVERTING: Final = "reverting"  # in the same places, while they are put back
ETCDS_FILES: Final = "etcd-original"  # in the same places: the files of etcd
SWAPPED: Final = "swapped"  # beside the log, from the conversion until the first leader: the Raft state that etcd left
RUN_LINK: Final = "run"  # in the data directory: link to the run directory
RUN_NAME: Final = ".run"  # name of the run directory if it has to be inside the data directory
