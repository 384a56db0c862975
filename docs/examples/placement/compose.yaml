# See ../../guides/compose.md#placement. Each host lists its profiles in .env: COMPOSE_PROFILES=web,api
# The services are small web servers that stand in for yours.
x-server: &server
  image: busybox
  init: true
  command: httpd -f -h /etc

services:
  web:
    <<: *server
    profiles: [web]
    networks: [front]
    ports: ["8080:80"]
    depends_on:
      api: {condition: service_started, required: false}
  api:
    <<: *server
    profiles: [api]
    networks: [front, back]
    depends_on:
      db: {condition: service_healthy, required: false}
  worker:
    <<: *server
    profiles: [worker]
    networks: [back]
    dns: 10.49.0.0 # on an internal network, weaveDNS has the first address of the subnet
    depends_on:
      db: {condition: service_healthy, required: false}
  db:
    <<: *server
    profiles: [db]
    networks: [back]
    healthcheck:
      test: wget -q -O /dev/null http://127.0.0.1/hostname
      interval: 2s

networks:
  front:
    external: true
  back:
    external: true
