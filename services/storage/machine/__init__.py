"""The state machine: what each command of the log does to keys, leases, users and alarms."""
