# The compose.override.yaml of any further host, which runs only a replica of api.
services:
  cache: {deploy: {replicas: 0}} # runs on host1
  db: {deploy: {replicas: 0}} # runs on host2
networks:
  default: {external: true, name: shop}
