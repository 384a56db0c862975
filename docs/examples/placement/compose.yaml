# A project for ../../guides/compose.md. Small web servers stand in for an application and its database.
x-weave-hosts: host1 # for the services that name no host
services:
  web:
    image: busybox
    init: true
    restart: always
    command: httpd -f -h /etc
    depends_on: [db]
  db:
    x-weave-hosts: host2
    image: busybox
    init: true
    restart: always
    command: httpd -f -h /data
    volumes: ["data:/data"]
volumes:
  data:
