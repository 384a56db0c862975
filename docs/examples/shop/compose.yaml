# The project of ../../tutorial.md.
x-weave-hosts: host1 # for the services that name no host
services:
  api:
    x-weave-hosts: [host1, host2]
    image: busybox:1.37
    restart: always
    init: true
    volumes: ["./api.sh:/api.sh:ro"]
    command:
      - sh
      - -ec
      - |
        mkdir -p /shop/cgi-bin
        cp /api.sh /shop/cgi-bin/index.cgi
        chmod +x /shop/cgi-bin/index.cgi
        hostname >/shop/health
        # httpd cannot drain, so give its requests time to finish.
        trap 'sleep 5; exit 0' TERM
        httpd -f -p 8000 -h /shop &
        wait $$!
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1:8000/health
      interval: 2s
      retries: 2
    depends_on: [db, cache]
    expose: [8000]
    labels:
      traefik.enable: "true"
      traefik.http.routers.api.entrypoints: public
      traefik.http.routers.api.rule: PathPrefix(`/`)
      traefik.http.routers.api.middlewares: retry
      traefik.http.middlewares.retry.retry.attempts: "10"
  db:
    x-weave-hosts: host2
    image: postgres:15
    restart: always
    environment:
      POSTGRES_PASSWORD: example
    volumes: ["data:/var/lib/postgresql/data"]
  cache:
    image: redis:7
    restart: always
  traefik: # see ../../guides/discovery.md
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
volumes:
  data:
