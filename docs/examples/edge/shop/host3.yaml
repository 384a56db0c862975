# The compose.override.yaml of host3.
services:
  cart: {deploy: {replicas: 0}} # runs on host2
