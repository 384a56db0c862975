import pytest

from weave_cli.host.system.name_service import NameService, find_name_service

STUB = "nameserver 127.0.0.53\n"


@pytest.mark.parametrize(
    ("domain", "modules", "resolv_conf", "mdns_allow", "cause"),
    [
        ("weave.local", "mdns4_minimal [NOTFOUND=return] dns", STUB, ".local", None),
        ("weave.local", "mdns4 [NOTFOUND=return] dns", STUB, "", None),
        ("weave.local", "mdns4 dns", STUB, ".local", None),
        ("weave.local", "resolve [!UNAVAIL=return] mdns [NOTFOUND=return]", "", "*", None),
        ("weave.internal", "mdns4 [NOTFOUND=return] dns", STUB, ".local", None),
        ("weave.local", "mdns4 [NOTFOUND=return] dns", STUB, "# all\r\n.local.\r\n", "mdns4"),
        ("local", "mdns4_minimal [NOTFOUND=return] dns", STUB, "", "mdns4_minimal"),
        ("weave.local", "dns # resolve", "nameserver 192.0.2.1\n", "", "programs"),
    ],
)
def test_what_keeps_lookups_from_resolved(domain, modules, resolv_conf, mdns_allow, cause):
    nsswitch = f"passwd: files\nhosts: files {modules}\n"
    obstacle, _ = find_name_service(
        domain, has_resolved=True, nsswitch=nsswitch, resolv_conf=resolv_conf, mdns_allow=mdns_allow
    )
    assert (obstacle and obstacle.cause.split()[0]) == cause


@pytest.mark.parametrize(
    ("modules", "resolv_conf", "server"),
    [
        ("dns", f"nameserver 127.0.0.1\r\n{STUB}", "127.0.0.1"),
        ("dns", "nameserver ::1", "::1"),
        ("dns", f"{STUB}nameserver 127.0.0.1", None),
        ("resolve [!UNAVAIL=return] dns", "nameserver 127.0.0.1", None),
    ],
)
def test_another_local_server_is_not_taken_for_resolved(modules, resolv_conf, server):
    service = find_name_service(
        "weave.local", has_resolved=True, nsswitch=f"hosts: {modules}", resolv_conf=resolv_conf, mdns_allow=""
    )
    assert service == NameService(local_server=server)
