"""Other host facilities: programs, sysctls, sockets, privileges and systemd."""
