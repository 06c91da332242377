apiVersion: v2
name: kelson-region
description: A region of managed Kubernetes clusters, whose control planes are pods
version: 0.3.0
appVersion: 0.3.0
