"""Kelson under a real Prometheus, with the rules of kube-prometheus and of etcd."""
