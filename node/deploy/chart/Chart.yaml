apiVersion: v2
name: gear
description: A cluster of Gear, and the jobs that it runs
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.26.0-0"
