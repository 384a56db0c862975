# See ../../guides/compose.md. Only the last four lines are specific to weave.
services:
  web:
    image: nginx
    restart: always
    ports: ["8080:80"]
    volumes: ["./shop.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on: [api]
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
networks:
  default:
    external: true
    name: shop
