# The compose.override.yaml of host1. It adds Traefik: see ../../guides/discovery.md.
services:
  traefik:
    image: traefik:3.7
    restart: always
    ports: ["8080:80"]
    volumes: ["/var/lib/weave-discovery/shop:/discovery:ro"]
    command:
      - --entrypoints.web.address=:80
      - --global.checknewversion=false
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
      # By default, Traefik applies changes only every 2 s, and waits 30 s for a connection.
      - --providers.providersthrottleduration=100ms
      - --serverstransport.forwardingtimeouts.dialtimeout=1s
