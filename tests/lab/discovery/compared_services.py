"""The Compose services that test_both_sockets.py shows to two Traefiks."""

from __future__ import annotations

from typing import Any, Final

Service = dict[str, Any]

#: An image with `EXPOSE 7000` and the label `visibility=lan`.
IMAGE: Final = "labelled"
SECRET: Final = "hunter2"
LONG_VALUE: Final = "only for the office"
_PORT: Final = "http.services.{}.loadbalancer.server.port=80"


def make_service(*labels: str, **settings: object) -> Service:
    """An idle service. Labels that begin with a protocol or with `enable` are Traefik's."""
    own = ("http.", "tcp.", "udp.", "enable")
    pairs = (label.split("=", 1) for label in ("enable=true", *labels))
    return {
        "image": "busybox",
        "command": ["sleep", "1d"],
        "stop_signal": "SIGKILL",
        "labels": {f"traefik.{name}" if name.startswith(own) else name: value for name, value in pairs},
        **({} if "network_mode" in settings else {"networks": ["default", "shop"]}),
        **settings,
    }


def _check(test: str, **settings: object) -> Service:
    return make_service(expose=[80], healthcheck={"test": test, "interval": "2s", "retries": 1, **settings})


#: Each version of Compose sends these in its own way. All get a default router.
PORTS: Final = {
    "exposed": make_service(expose=[900, "8000/tcp"]),
    "udp": make_service(expose=["53/udp", "8000"]),
    "published": make_service(ports=["127.0.0.1::81", {"target": 82}]),
    "weave-only": make_service(expose=[83], networks=["shop"]),
    "image": make_service("visibility=public", image=IMAGE, expose=[7001]),
}
#: These get a router with their name.
ROUTED: Final = {
    "range": make_service(expose=["8000-8002"]),  # Docker does not understand a range from Compose 2
    "healthy": _check("true"),
    "unchecked": _check("false", disable=True),
    "replicas": make_service("subdomain=shop", expose=[80], deploy={"replicas": 2}),
    "sidecar": make_service(_PORT.format("sidecar"), network_mode="service:healthy"),
    "named": make_service("subdomain=photos", f"homepage.widget.password={SECRET}", expose=[80]),
}
#: These get no router.
UNROUTED: Final = {
    "unhealthy": _check("false"),
    "starting": _check("false", interval="1h"),
    "no-port": make_service(),
    "sidecar-without-port": make_service(network_mode="service:healthy"),
    "lan": make_service("visibility=lan", expose=[80]),
    "lan-image": make_service(image=IMAGE),
    "no-auth": make_service("auth=none", expose=[80]),
}
PROTOCOLS: Final = make_service(
    "tcp.routers.game.rule=HostSNI(`*`)",
    "tcp.services.game.loadbalancer.proxyprotocol.version=2",
    "udp.routers.game.entrypoints=game",
    expose=[7000],
)

#: By name: the kind of a definition, and the labels that two containers have for it.
_PAIRS: Final = {
    "rule": ("routers", "rule=Host(`a`)", "rule=Host(`b`)"),
    "boolean": ("routers", "tls=true", "TLS=True"),
    "list": ("routers", "entrypoints=traefik,other", "entrypoints=traefik, other"),
    "implied": ("routers", "tls=true", "tls.options=default"),
    "users": ("middlewares", "basicauth.users=a:1", "basicauth.users=a:2"),
    "header": ("middlewares", "headers.customrequestheaders.x=1", "headers.customrequestheaders.x=true"),
    "flag": ("middlewares", "redirectscheme.permanent=true", "redirectscheme.permanent=1"),
    "sticky": ("services", "loadbalancer.sticky.cookie=true", "loadbalancer.passhostheader=true"),
    "default": ("services", "loadbalancer.passhostheader=True", "loadbalancer.strategy=wrr"),
}
DEFINITIONS: Final = {(kind, name) for name, (kind, _, _) in _PAIRS.items()}


def make_rivals() -> dict[str, Service]:
    """Two containers that define the same things, and a disabled one that contradicts both."""

    def define(index: int, *labels: str) -> Service:
        options = [f"http.{kind}.{name}.{pair[index]}" for name, (kind, *pair) in _PAIRS.items()]
        routers = [f"http.routers.{name}" for kind, name in DEFINITIONS if kind == "routers"]
        common = [
            label for router in routers for label in (f"{router}.service=default", f"{router}.rule=Path(`/`)")
        ]
        common.append("http.routers.implied.tls.options=default")
        return make_service(*common, *options, *labels, expose=[80])

    disabled = define(0, "enable=0", "http.routers.boolean.priority=5")
    return {"first": define(0), "second": define(1), "disabled": disabled}
