"""The fixes that change something and that no test runs, with the reason. Keys are as for `covers`."""

_SHARED_KERNEL = "lab hosts share the machine's kernel, whose modules no test may load or unload"
_SHARED_CLOCK = "lab hosts share the machine's clock, which no test may set"
_PASSES_ON = "it passes on a fix that is listed where it is written"
_AS_IN_DOCTOR = "the command comes from the function whose result doctor's test_paths_between_hosts runs"

UNTESTED = {
    "kernel.bridge": _SHARED_KERNEL,
    "ports.udp-wireguard: the router encrypts container traffic itself": _SHARED_KERNEL,
    "clocks.skew": _SHARED_CLOCK,
    "connections.state: SET_CLOCK": _SHARED_CLOCK,
    "dns.reload": "it needs Docker 29.0 to 29.2, which Debian does not package",
    "docker.range": "the fix opens an editor, in which the operator chooses a subnet",
    "firewall.backend: in both backends": "the fix asks the operator to choose a backend, and to reboot",
    "ports.tcp-peers: although the router is running": "no command closes the socket of a running router",
    "plugin.endpoint": "no command creates such an endpoint: Docker has to lose a part of its state",
    "expose.names: there is no container to check": "the note stays until there is a container to look up",
    "connectivity: replies to its pings are lost": (
        "the fix replaces the rules of an outdated router, and no case sets one up that loses these replies"
    ),
    "connectivity: full-size packets do not": _AS_IN_DOCTOR,
    "status: advise_on_slowdown": _AS_IN_DOCTOR,
    "status: the path's MTU is too low": _AS_IN_DOCTOR,
    "connectivity: leg=leg": _PASSES_ON,
    "firewall: omit_suffix": _PASSES_ON,
    "connections.absent": _PASSES_ON,
    "connections.nat": _PASSES_ON,
    "connections.relay": _PASSES_ON,
    "connections.state: advice.fix": _PASSES_ON,
    "status: reason=refusal": _PASSES_ON,
    "status: NOT_RESPONDING, fix=fix": _PASSES_ON,
    "status: nat.fix": _PASSES_ON,
    "status: kept.fix": _PASSES_ON,
}
