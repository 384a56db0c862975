"""The load that a real Traefik puts on discovery when 50 of 500 synthetic containers leave.

    python -m tests.bench.bench_discovery

The baseline is one refresh, after a single container has left. Everything runs on a Unix socket and loopback.
"""

from __future__ import annotations

import asyncio
import tempfile
import time
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler

from tests.fakes.records import make_record
from tests.lab.harness import conda_forge
from tests.lab.needs import CACHE
from weave_cli.router.discovery.catalog import Container
from weave_cli.router.http.discovery_api import DiscoveryApi
from weave_cli.router_api.discovery import ContainerDetails


async def _measure(path: Path, program: Path) -> None:
    api, requests = DiscoveryApi("shop", lambda _: asyncio.sleep(0)), 0
    containers = {
        name: Container(id=name, name=name, host="host", record=make_record(name), details=ContainerDetails())
        for name in (f"{number:064}" for number in range(501))
    }

    @web.middleware
    async def count(request: web.Request, handler: Handler) -> web.StreamResponse:
        nonlocal requests
        requests += 1
        return await handler(request)

    async def remove(steps: int, each: int) -> tuple[int, float]:
        """Return the requests and this process's CPU time until Traefik is idle again."""
        before, cpu_s, seen = requests, time.process_time(), -1
        for _ in range(steps):
            for _ in range(each):
                containers.popitem()
            api.update(dict(containers))
            await asyncio.sleep(0.02)
        async with asyncio.timeout(300):
            while requests == before or requests != seen:
                seen = requests
                await asyncio.sleep(3)
        return requests - before, time.process_time() - cpu_s

    application = api.make_application()
    application.middlewares.append(count)
    runner = web.AppRunner(application, handler_cancellation=True)
    await runner.setup()
    await web.UnixSite(runner, path).start()
    traefik = await asyncio.create_subprocess_exec(
        program,
        "--entrypoints.web.address=127.0.0.1:0",
        "--global.checknewversion=false",
        "--providers.docker.exposedbydefault=false",
        f"--providers.docker.endpoint=unix://{path}",
    )
    try:
        await remove(1, 0)
        baseline, _ = await remove(1, 1)
        for title, steps, each in (("50 leave at once", 1, 50), ("50 more leave within 1 s", 50, 1)):
            made, cpu_s = await remove(steps, each)
            print(f"{title}: {made} requests ({made / baseline:.1f} x one refresh), {cpu_s:.2f} s of CPU")
    finally:
        traefik.kill()
        await traefik.wait()
        await runner.cleanup()


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(
            _measure(
                Path(directory, "docker.sock"), conda_forge.prepare("traefik=3", CACHE / "traefik-3/traefik")
            )
        )
