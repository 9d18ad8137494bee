"""The rules that turn the state of members into findings and commands, for `quoratectl doctor`, /v1 and the console."""
