# The compose.override.yaml of host1 with nginx in place of Traefik. See ../../reference/compose.md.
services:
  traefik: !reset null
  web:
    image: nginx
    restart: always
    ports: ["0.0.0.0:8080:80"]
    volumes: ["./shop.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on: [api]
