apiVersion: v2
name: invoke-kv
description: A replicated, durable key-value store that speaks the Redis protocol
type: application
kubeVersion: ">=1.25.0-0"
# scripts/release replaces this placeholder with the version of the commit, and adds it as appVersion.
version: 0.0.0
