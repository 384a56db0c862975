# Traefik with certificates from Let's Encrypt. See ../../../guides/https.md.
name: proxy
services:
  traefik:
    image: traefik:3.7
    restart: always
    ports: ["80:80", "443:443"]
    dns:
      - 172.17.0.1 # weaveDNS, which finds containers at home; 'weave dns-args' prints its address
      - 9.9.9.9 # any public name server, so that certificates are renewed while weave is stopped
    networks:
      default: # edge is internal, so the ports and Let's Encrypt need another network
      edge:
        # driver_opts: {works.weave.hub: "true"} # uncomment if edge has --isolate-containers
    volumes:
      - /var/lib/weave-discovery/edge:/discovery:ro
      - certificates:/certificates
    command:
      - --providers.docker.endpoint=unix:///discovery/docker.sock
      - --providers.docker.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.web.http.redirections.entrypoint.to=websecure
      - --entrypoints.websecure.address=:443
      # Otherwise a router without entrypoints uses all ports, and a TCP router takes over port 80.
      - --entrypoints.websecure.asdefault=true
      - --entrypoints.websecure.http.tls.certresolver=letsencrypt
      # The time for an upload; the default is 60 s. With 0, a client could hold a connection open forever.
      - --entrypoints.websecure.transport.respondingtimeouts.readtimeout=1h
      # Without an address, Traefik registers a new account after each restart, and Let's Encrypt limits those.
      - --certificatesresolvers.letsencrypt.acme.email=${EMAIL:?set it in .env}
      - --certificatesresolvers.letsencrypt.acme.httpchallenge.entrypoint=web
      - --certificatesresolvers.letsencrypt.acme.storage=/certificates/acme.json
networks:
  edge:
    external: true
volumes:
  certificates:
