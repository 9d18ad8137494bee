"""The programs that write the generated code of the source."""
