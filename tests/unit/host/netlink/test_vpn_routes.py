import socket

from weave_cli.host.netlink import routes
from weave_cli.net.addresses import parse_cidr


def test_the_halves_of_a_default_route_are_not_subnets(tmp_path, monkeypatch):
    subnets = ["10.0.0.0/8", "10.8.0.0/24", "240.0.0.0/4"]
    lines = ["header"]
    for cidr in map(parse_cidr, ["0.0.0.0/0", "0.0.0.0/1", "128.0.0.0/1", "8.0.0.0/6", *subnets]):
        mask = (1 << 32) - (1 << 32 - cidr.prefix_len)
        lines.append(f"tun0 {socket.htonl(cidr.address):08X} 0 0 0 0 0 {socket.htonl(mask):08X}")
    (tmp_path / "route").write_text("\n".join(lines))
    monkeypatch.setattr(routes, "_ROUTES", tmp_path / "route")
    assert [str(route) for route, _ in routes.list_routes()] == subnets
