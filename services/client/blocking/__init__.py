"""The parts of `Client` that run the asynchronous client for callers without an event loop."""
