"""The region on Kubernetes."""
