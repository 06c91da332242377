apiVersion: v2
name: kelson-scheduler
description: Kelson's scheduler with queues and gangs, beside kube-scheduler
version: 0.4.0
appVersion: 0.4.0
