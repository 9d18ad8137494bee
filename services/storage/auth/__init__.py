"""Users, roles and tokens, and the permissions that requests need."""
