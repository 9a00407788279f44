apiVersion: v2
name: raftery
description: Kubernetes operator for Raftery, an etcd-compatible Raft cluster that scores its own members.
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.30.0-0"
keywords: [raft, etcd, operator]
