"""The API over loopback with real services, compared with the recorded responses of a Go router."""

from __future__ import annotations

import json
import re
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.real_router import THEM, US, ApiRouter, running
from tests.vectors.load import load
from weave_cli import __version__
from weave_cli.router.mesh.peers import Peer, TopologyLink
from weave_cli.router.mesh.topology_codec import encode_peers
from weave_cli.router_api.endpoints import INSTANCE_HEADER

SAMPLES = load("http-samples")["vectors"]

#: The other peer's topology gossip, which the recorded router received over the network.
TOPOLOGY = encode_peers(
    [
        Peer(
            name=THEM,
            nickname="host2",
            uid=17964041198233665175,
            version=2,
            short_id=692,
            links=(TopologyLink(remote=US, address="10.198.0.1:6783", outbound=True, established=True),),
        )
    ]
)

#: Intended differences from the Go router: pattern, our text, reason.
DIFFERENCES = [
    (
        r"2\.8\.1( \(version check update disabled\))?",
        __version__,
        "our own version, without an update check",
    ),
    (r"sleeve (7a:\S+) mtu=1438", r"vxlan  \1 mtu=1450", "we have another overlay"),
    (r"<text of the resolver error>", "Name or service not known", "the resolver is the test's"),
]

#: Paths that are not compared.
SKIPPED = {
    "/metrics": "covered by test_metrics.py",
}


def is_compared(sample: dict[str, Any]) -> bool:
    return "port" not in sample and not sample["path"].startswith(tuple(SKIPPED))


def apply_differences(text: str) -> str:
    for pattern, replacement, _reason in DIFFERENCES:
        text = re.sub(pattern, replacement, text)
    return text


@pytest.fixture
def no_resolver(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Names do not resolve, addresses do; nothing leaves this machine."""
    real = socket.getaddrinfo

    def lookup(host: str, *args: Any, **kwargs: Any) -> Any:
        if re.fullmatch(r"[0-9.]+", host):
            return real(host, *args, **kwargs)
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    yield


def form_of(sample: dict[str, Any]) -> list[tuple[str, str]] | None:
    """The form fields, including repeated ones."""
    if "form" not in sample:
        return None
    return [
        (key, value)
        for key, values in sample["form"].items()
        for value in (values if isinstance(values, list) else [values])
    ]


async def test_responses_match_the_recording(tmp_path: Path, no_resolver: None) -> None:
    router = ApiRouter(tmp_path / "weave.db")
    router.meet(TOPOLOGY)
    async with running(router) as request:
        for number, sample in enumerate(SAMPLES):
            if not is_compared(sample):
                continue
            headers = sample.get("headers", {})
            response = await request(sample["method"], sample["path"], headers=headers, data=form_of(sample))
            where = f"{number}: {sample['method']} {sample['path']}"
            assert response.status == sample["status"], where
            assert response.headers[INSTANCE_HEADER] == "4711", where
            content_type = response.headers.get("Content-Type")
            if sample["content_type"] == "application/json":
                assert content_type is not None and content_type.startswith("application/json"), where
            else:
                assert content_type == sample["content_type"], where
            if sample["path"] == "/report" and headers:
                check_report(await response.json(), sample["body"])
            else:
                assert await response.text() == apply_differences(sample["body"]), where


def test_listed_differences_are_not_stale() -> None:
    bodies = "".join(sample["body"] for sample in SAMPLES if is_compared(sample))
    for pattern, replacement, reason in DIFFERENCES:
        assert re.search(pattern, bodies), pattern
        assert reason
        assert re.sub(pattern, replacement, bodies) != bodies, pattern
    for prefix in SKIPPED:
        assert any(sample["path"].startswith(prefix) for sample in SAMPLES)


#: Parts of the report whose values differ from the recording: our own texts, and lists that Go leaves null.
REPORT_DIFFERENCES = {
    "Version",
    "OverlayDiagnostics",
    "Interface",
    "CaptureStats",
    "MACs",
    "Info",
    "Attrs",
}
#: What the Go router's report does not have.
REPORT_ADDITIONS = {
    *("UnreachablePeers", "SilentPeers", "RefusedHosts", "Seconds", "RetrySeconds"),
    *("Peer", "Encrypted", "Fallback", "Error", "ErrorCode", "ClockSkew", "Containers", "Services"),
    "HiddenContainers",
}


def check_report(ours: Any, recorded: str) -> None:
    compare(ours, json.loads(recorded), "report")


def compare(ours: Any, theirs: Any, where: str) -> None:
    """Same keys in the same order, same values, except for the differences above."""
    if isinstance(theirs, dict):
        assert [key for key in ours if key in theirs or key not in REPORT_ADDITIONS] == list(theirs), where
        for key, value in theirs.items():
            if key not in REPORT_DIFFERENCES:
                compare(ours[key], value, f"{where}.{key}")
    elif isinstance(theirs, list):
        assert len(ours) == len(theirs), where
        for number, (our_item, their_item) in enumerate(zip(ours, theirs, strict=True)):
            compare(our_item, their_item, f"{where}[{number}]")
    else:
        assert ours == theirs or (theirs is None and ours == []), where
