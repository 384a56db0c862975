# The compose.override.yaml of host1. It adds Traefik: see ../../guides/discovery.md.
services:
  traefik:
    image: traefik:3.7
    restart: always
    ports: ["0.0.0.0:8080:80"] # Docker would give each IPv6 visitor a private address
    volumes: ["/var/lib/weave-discovery/shop:/discovery:ro"]
    command:
      - --entrypoints.public.address=:80
      # A router gets this entry point unless it names another. Only Traefik itself can reach it.
      - --entrypoints.unpublished.address=127.0.0.1:8000
      - --entrypoints.unpublished.asdefault=true
      - --global.checknewversion=false
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
      # By default, Traefik applies changes only every 2 s, and waits 30 s for a connection.
      - --providers.providersthrottleduration=100ms
      - --serverstransport.forwardingtimeouts.dialtimeout=1s
