apiVersion: v2
name: kelson-store
description: A highly available, etcd-compatible store with TLS, continuous backups and automatic member replacement
version: 0.4.0
appVersion: 0.4.0
kubeVersion: ">=1.27.0-0"
