# Traefik as the hub of network edge. See ../../../guides/isolate-containers.md.
name: proxy
services:
  traefik:
    image: traefik:3.7
    restart: always
    cap_drop: [NET_RAW]
    ports: ["8080:80"]
    volumes: ["/var/lib/weave-discovery/edge:/discovery:ro"]
    command:
      - --entrypoints.web.address=:80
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
