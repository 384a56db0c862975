# An ordinary project, for ../../guides/compose.md. Small web servers stand in for an application and its database.
services:
  web:
    image: busybox
    init: true
    restart: always
    command: httpd -f -h /etc
    depends_on: [db]
  db:
    image: busybox
    init: true
    restart: always
    command: httpd -f -h /data
    volumes: ["data:/data"]
volumes:
  data:
