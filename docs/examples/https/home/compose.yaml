# Stands for a project that already runs at home. Each service is a placeholder that responds with its name.
name: photos
x-service: &service
  image: busybox:1.37
  restart: always
  init: true
  command: sh -c 'echo $$NAME >/tmp/index.html; exec httpd -f -p 8000 -h /tmp'
services:
  app:
    <<: *service
    environment: {NAME: app}
  admin:
    <<: *service
    environment: {NAME: admin}
  db:
    <<: *service
    environment: {NAME: db}
