# The compose.override.yaml of host2.
services:
  cache: {deploy: {replicas: 0}} # runs on host1
networks:
  default: {external: true, name: shop}
