# Publishes two services of compose.yaml. See ../../../guides/https.md.
services:
  app:
    networks: [default, edge]
    labels:
      traefik.enable: "true"
      traefik.http.routers.app.entrypoints: public
      traefik.http.routers.app.rule: Host(`app.example.com`)
      traefik.http.services.app.loadbalancer.server.port: "8000"
  admin:
    networks: [default, edge]
    labels:
      traefik.enable: "true"
      traefik.http.routers.admin.entrypoints: public
      traefik.http.routers.admin.rule: Host(`admin.example.com`)
      traefik.http.services.admin.loadbalancer.server.port: "8000"
      traefik.http.routers.admin.middlewares: photos-login
      traefik.http.middlewares.photos-login.basicauth.users: ${EDGE_LOGIN:?set it in .env}
networks:
  edge:
    external: true
