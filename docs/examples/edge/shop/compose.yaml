# A project behind ../proxy. Each service is a placeholder that responds with its name.
name: shop
x-weave-hosts: host2 # for the services that name no host
x-service: &service
  image: busybox:1.37
  restart: always
  init: true
  cap_drop: [NET_RAW]
  expose: [80]
  command: sh -c 'echo $$NAME >/tmp/index.html; exec httpd -f -h /tmp'
services:
  shop:
    x-weave-hosts: [host1, host2]
    <<: *service
    environment: {NAME: shop}
    networks: [default, edge]
    labels:
      traefik.enable: "true"
      traefik.http.routers.shop.entrypoints: public
      traefik.http.routers.shop.rule: Host(`shop.example.com`)
  cart:
    <<: *service
    environment: {NAME: cart}
    networks: [default, edge]
    labels:
      traefik.enable: "true"
      traefik.http.routers.cart.entrypoints: public
      traefik.http.routers.cart.rule: Host(`cart.example.com`)
  db:
    x-weave-hosts: host1
    <<: *service
    environment: {NAME: shop-db}
networks:
  edge:
    external: true
