# Traefik with certificates from Let's Encrypt. See ../../../guides/https.md.
name: proxy
services:
  traefik:
    image: traefik:3.7
    restart: always
    # IPv4 only: on a bridge without IPv6, Docker would give each IPv6 visitor a private address.
    ports: ["0.0.0.0:80:80", "0.0.0.0:443:443"]
    dns:
      - 172.17.0.1 # weaveDNS, which finds containers at home; 'weave dns-args' prints its address
      - 9.9.9.9 # any public name server, so that certificates are renewed while weave is stopped
    networks:
      default: # edge is internal, so the ports and Let's Encrypt need another network
      edge:
        driver_opts: {works.weave.hub: "true"} # the other containers on edge reach only a hub
    volumes:
      - /var/lib/weave-discovery/edge:/discovery:ro
      - certificates:/certificates
    command:
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
      # A router gets this entry point unless it names another. Only Traefik itself can reach it.
      - --entrypoints.unpublished.address=127.0.0.1:8000
      - --entrypoints.unpublished.asdefault=true
      # Not web and websecure, because routers for a LAN often name those.
      - --entrypoints.public-http.address=:80
      - --entrypoints.public-http.http.redirections.entrypoint.to=public
      - --entrypoints.public.address=:443
      - --entrypoints.public.http.tls.certresolver=letsencrypt
      # The time for an upload; the default is 60 s. A slow client can hold a connection for just as long.
      - --entrypoints.public.transport.respondingtimeouts.readtimeout=1h
      # Without an address, Traefik registers a new account after each restart, and Let's Encrypt limits those.
      - --certificatesresolvers.letsencrypt.acme.email=${EMAIL:?set it in .env}
      - --certificatesresolvers.letsencrypt.acme.httpchallenge.entrypoint=public-http
      - --certificatesresolvers.letsencrypt.acme.storage=/certificates/acme.json
networks:
  edge:
    external: true
volumes:
  certificates:
