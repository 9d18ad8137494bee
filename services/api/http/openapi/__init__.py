"""The parts of the OpenAPI document for the paths that FastAPI does not serve."""
