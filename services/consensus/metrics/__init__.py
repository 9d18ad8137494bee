"""The metrics of the consensus process."""
