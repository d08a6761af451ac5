apiVersion: v2
name: rlserver
description: A cluster of rlserver, a rate limiter for Redis clients, HTTP and Envoy
type: application
version: 0.9.0-dev
kubeVersion: ">=1.25.0-0"
