"""The proof of the Helm chart, in the cluster that kubectl points to."""
