"""The OpenAPI document, with its parts for the paths that FastAPI does not serve."""
