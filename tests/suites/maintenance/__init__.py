"""Tools that follow the releases of Kubernetes and etcd."""
