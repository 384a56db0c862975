# An ordinary project, for ../../tutorial.md.
services:
  api:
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
    image: postgres:15
    restart: always
    environment:
      POSTGRES_PASSWORD: example
    volumes: ["data:/var/lib/postgresql/data"]
  cache:
    image: redis:7
    restart: always
volumes:
  data:
