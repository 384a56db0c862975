# The compose.override.yaml of host2.
services:
  db: {deploy: {replicas: 0}} # runs on host3
