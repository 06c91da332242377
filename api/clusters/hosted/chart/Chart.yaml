apiVersion: v2
name: kelson-region
description: A region of managed Kubernetes clusters, whose control planes are pods
version: 0.4.0
appVersion: 0.4.0
