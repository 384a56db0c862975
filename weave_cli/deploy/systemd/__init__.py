"""The systemd units of the daemons, and the one that guards exposed subnets during a boot."""
