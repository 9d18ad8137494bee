"""`quoratectl export` and `import`: keys in JSON and YAML files."""
