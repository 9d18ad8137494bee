"""The Raft log on disk: its files, their encoding, and the detection of damage."""
