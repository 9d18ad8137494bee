"""`--roster`: members with the same flags found, join, heal and leave a cluster of a wanted size (ADR 18)."""
