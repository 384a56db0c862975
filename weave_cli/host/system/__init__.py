"""The rest of the host: programs, sysctls, sockets, privileges and systemd."""
