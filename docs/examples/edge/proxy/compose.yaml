# Traefik as the hub of network edge. See ../../../guides/isolate-containers.md.
name: proxy
services:
  traefik:
    image: traefik:3.7
    restart: always
    cap_drop: [NET_RAW]
    ports: ["0.0.0.0:8080:80"] # Docker would give each IPv6 visitor a private address
    volumes: ["/var/lib/weave-discovery/edge:/discovery:ro"]
    command:
      - --entrypoints.public.address=:80
      - --entrypoints.unpublished.address=127.0.0.1:8000
      - --entrypoints.unpublished.asdefault=true
      - --global.checknewversion=false
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
    networks:
      default: # edge is internal, so the published port needs another network
      edge:
        driver_opts: {works.weave.hub: "true"}
networks:
  edge:
    external: true
