"""One site at home, which a Traefik on the server reaches both through discovery and by a static route."""

from __future__ import annotations

import asyncio
import json
import time
from collections.abc import Callable
from typing import Final, NamedTuple

from tests.kernel.harness.namespaces import call_in
from tests.lab.discovery.discovery_client import directory
from tests.lab.discovery.traefik import RETRY, start_site, start_traefik
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address

SITE_LABELS: Final = (
    "http.routers.site.rule=Host(`discovered`)",
    "http.routers.site.middlewares=retry",
    RETRY,
)
_INTERVAL_S: Final = 0.25
_TIMEOUT_S: Final = 30.0
#: An event is over when both routes have worked for this long.
_STEADY_S: Final = 5.0
_MAX_RECOVERY_S: Final = 120.0


class Response(NamedTuple):
    status: int
    """0 if there was none."""
    received_at: float


class Outcome(NamedTuple):
    """The responses of each route, in the order of the requests."""

    discovered: list[Response]
    static: list[Response]


def deploy(server: LabHost, home: LabHost) -> None:
    server.run("weave launch --encrypt && weave network create shop", timeout=180)
    token = server.run("weave invite -q")
    home.run(f"weave launch --join {token}", timeout=180)
    server.run("weave discovery enable --real-names shop")
    start_site(home, "site", "--net=shop --expose 80", *SITE_LABELS)
    static = {
        "routers": {"site": {"rule": "Host(`static`)", "service": "site", "middlewares": ["retry"]}},
        "middlewares": {"retry": {"retry": {"attempts": int(RETRY.partition("=")[2])}}},
        "services": {"site": {"loadBalancer": {"servers": [{"url": f"http://{address(home, 'site')}"}]}}},
    }
    server.run("cat >/run/static.yml", stdin=json.dumps({"http": static}))
    options = "--net=shop -p 8080:80 -v /run/static.yml:/static.yml:ro"
    start_traefik(server, "traefik", directory("shop"), options, "--providers.file.filename=/static.yml")
    until(lambda: all(get_status(server, route) == 200 for route in Outcome._fields), 90, "both routes work")


def get_status(server: LabHost, route: str) -> int:
    return call_in(server.unique_name, lambda: asyncio.run(_request(route))).status


def play(server: LabHost, event: Callable[[], object]) -> Outcome:
    """Send pairs of requests at a fixed rate during an event, and until both routes work again."""
    return call_in(server.unique_name, lambda: asyncio.run(_play(event)))


async def _play(event: Callable[[], object]) -> Outcome:
    pairs: list[asyncio.Future[tuple[Response, Response]]] = []

    async def send() -> None:
        while True:
            pairs.append(asyncio.gather(_request("discovered"), _request("static")))
            await asyncio.sleep(_INTERVAL_S)

    sender = asyncio.create_task(send())
    await asyncio.to_thread(event)
    async with asyncio.timeout(_MAX_RECOVERY_S):
        is_steady = False
        while not is_steady:
            first = len(pairs)
            await asyncio.sleep(_STEADY_S)
            recent = await asyncio.gather(*pairs[first:])
            is_steady = all(response.status == 200 for pair in recent for response in pair)
    sender.cancel()
    results = await asyncio.gather(*pairs)
    return Outcome([pair[0] for pair in results], [pair[1] for pair in results])


async def _request(route: str) -> Response:
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            reader, writer = await asyncio.open_connection("127.0.0.1", 8080)
            try:
                writer.write(f"GET / HTTP/1.0\r\nHost: {route}\r\n\r\n".encode())
                response = await reader.read()
            finally:
                writer.close()
    except OSError:
        response = b""
    return Response(int(response.split()[1]) if response else 0, time.monotonic())
