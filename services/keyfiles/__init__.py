"""Files of keys, their import, and writes in bulk, for the commands and /v1 alike. No input or output of its own."""
