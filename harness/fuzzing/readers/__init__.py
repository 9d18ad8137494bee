"""The targets that run one reader in this process."""
