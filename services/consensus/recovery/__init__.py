"""The recovery of a member that lost its log or its database."""
