"""Repairs endpoints and containers after a crash or reboot."""
