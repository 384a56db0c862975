"""A host for launch, stop and reset that touches nothing on this machine."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.plan import removal
from weave_cli.lifecycle.local_host import Host


def make_fake_host(engine: FakeEngine) -> Host:
    """All ports are free, the image exists, and daemons listen while their containers run.

    Changes to the host are recorded in `engine.calls`, so that tests can check their order.
    """

    def is_running(name: str) -> bool:
        return any(key.startswith(name) and item.is_running for key, item in engine.containers.items())

    @contextmanager
    def serve_fallback() -> Iterator[None]:
        engine.calls.append("start fallback")
        yield
        engine.calls.append("stop fallback")

    return Host(
        check_port=lambda _: None,
        check_range=lambda *_: None,
        check_tun=lambda: None,
        ensure_image=lambda *_: None,
        sleep=lambda _: None,
        has_bridge=lambda: False,
        has_foreign_bridge=lambda _: False,
        list_devices=lambda: ["weave", "weave-tap"],
        allow_bridge_traffic=lambda _: None,
        check_firewall=lambda *_: None,
        remove_dns_redirection=lambda: None,
        remove_network_setup=lambda *_: engine.calls.append("tear down"),
        list_network_setup=lambda _: [removal("device", "weave")],
        list_missing_files=lambda _: [],
        list_foreign_files=list,
        restore_files=lambda *_: None,
        update_boot_guard=lambda *_: None,
        prepare_control_socket=lambda _: None,
        restoring_addresses=lambda *_: nullcontext(),
        serve_handover=nullcontext,
        uninstall_services=lambda: engine.calls.append("uninstall services"),
        is_proxy_listening=lambda: is_running("weaveproxy"),
        is_plugin_listening=lambda: is_running("weaveplugin"),
        list_sockets=lambda: [Path("/run/docker/plugins/weave.sock")],
        remove_dead_sockets=lambda: engine.calls.append("remove sockets"),
        serve_fallback=serve_fallback,
        install_failfast_spec=lambda _: engine.calls.append("install spec"),
        list_failfast_specs=lambda: [Path("/etc/docker/plugins/weave.json")],
        remove_failfast_spec=lambda: engine.calls.append("remove spec"),
    )
