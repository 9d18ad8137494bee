"""The commands of `quoratectl` for members, users and maintenance."""
