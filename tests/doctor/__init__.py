"""The rules of `doctor`."""
