# Traefik with certificates from Let's Encrypt. See ../../../guides/https.md.
name: proxy
services:
  traefik:
    image: traefik:3.7
    restart: always
    ports: ["80:80", "443:443"]
    networks: [default, edge] # edge is internal, so the ports and Let's Encrypt need another network
    volumes:
      - /var/lib/weave-discovery/edge:/discovery:ro
      - certificates:/certificates
    command:
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      - --entrypoints.websecure.http.tls.certresolver=letsencrypt
      - --certificatesresolvers.letsencrypt.acme.httpchallenge.entrypoint=web
      - --certificatesresolvers.letsencrypt.acme.storage=/certificates/acme.json
networks:
  edge:
    external: true
volumes:
  certificates:
