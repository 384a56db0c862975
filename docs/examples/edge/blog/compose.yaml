# A project behind ../proxy. Each service is a placeholder that responds with its name.
name: blog
x-weave-hosts: host2
x-service: &service
  image: busybox:1.37
  restart: always
  init: true
  cap_drop: [NET_RAW]
  expose: [80]
  command: sh -c 'echo $$NAME >/tmp/index.html; exec httpd -f -h /tmp'
services:
  blog:
    <<: *service
    environment: {NAME: blog}
    networks: [default, edge]
    labels:
      traefik.enable: "true"
      traefik.http.routers.blog.entrypoints: public
      traefik.http.routers.blog.rule: Host(`blog.example.com`)
  db:
    <<: *service
    environment: {NAME: blog-db}
networks:
  edge:
    external: true
