"""Network devices: bridges, veth pairs, VXLAN, TAP and WireGuard."""
