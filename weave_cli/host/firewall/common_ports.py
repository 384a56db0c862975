"""Finds common services that containers lose, because our rules close the mesh ports of every machine."""

from __future__ import annotations

from typing import Final

from weave_cli.net.overlays import list_guarded_udp_ports

REASON: Final = "weave closes its own ports to containers, so that they cannot forge traffic between hosts"
REMEDY: Final = "If containers need that service, choose another --port, the same on all hosts."

_TCP: Final = {
    21: "FTP", 22: "SSH", 25: "SMTP", 53: "DNS", 80: "HTTP", 110: "POP3", 143: "IMAP", 389: "LDAP",
    443: "HTTPS", 445: "SMB", 465: "SMTP", 587: "SMTP", 636: "LDAP", 853: "DNS over TLS", 993: "IMAP",
    995: "POP3", 1433: "SQL Server", 1883: "MQTT", 2049: "NFS", 3128: "HTTP proxy", 3306: "MySQL",
    3389: "RDP", 5432: "PostgreSQL", 5672: "AMQP", 6379: "Redis", 6443: "Kubernetes", 8000: "HTTP",
    8080: "HTTP", 8443: "HTTPS", 8883: "MQTT", 27017: "MongoDB",
}  # fmt: skip
_UDP: Final = {
    53: "DNS", 123: "NTP", 161: "SNMP", 443: "HTTP/3", 500: "IPsec", 514: "syslog", 1194: "OpenVPN",
    3478: "STUN", 4500: "IPsec", 5060: "SIP", 41641: "Tailscale", 51820: "WireGuard",
}  # fmt: skip


def describe_blocked_services(mesh_port: int) -> str | None:
    """Say which common services use a port that is closed to containers; None if there is none."""
    names = [f"{mesh_port}/tcp ({_TCP[mesh_port]})"] if mesh_port in _TCP else []
    names += (f"{port}/udp ({_UDP[port]})" for port in list_guarded_udp_ports(mesh_port) if port in _UDP)
    if not names:
        return None
    return (
        f"with --port {mesh_port}, containers on Docker's bridges and weave networks"
        f" cannot reach {' or '.join(names)} on other machines"
    )
