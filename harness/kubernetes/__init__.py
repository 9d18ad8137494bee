"""A real Kubernetes control plane on Quorate, without a kubelet."""
