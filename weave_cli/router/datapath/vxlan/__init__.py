"""The VXLAN overlay, with or without WireGuard."""
