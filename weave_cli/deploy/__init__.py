"""How the daemons are run: container specs, systemd units and the image."""
