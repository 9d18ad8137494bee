"""The tools of the manual: its generated references, and the hooks of its site."""
