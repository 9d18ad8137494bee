"""Files of keys and their import, for `quoratectl` and the routes below /v1 alike. No input or output of its own."""
