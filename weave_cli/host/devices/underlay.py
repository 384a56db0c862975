from weave_cli.host.netlink.routes import read_underlay_mtu as read_underlay_mtu
