apiVersion: v2
name: callsign
description: A replicated process registry with locks
type: application
version: 0.13.0
appVersion: 0.13.0
kubeVersion: ">=1.27.0-0"
