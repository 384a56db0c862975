"""Stops a driver during Docker's first contact, and prints whether Docker can use it after its next start.

It runs on a lab host. Each driver gets a new name, because Docker contacts a driver only once.
"""

import asyncio
import os
import select
import subprocess
import sys

from weave_cli.plugin.listener import listen
from weave_cli.plugin.server import DriverServer, always

_SPACES = {"LocalDefaultAddressSpace": "local", "GlobalDefaultAddressSpace": "global"}
_CALLS = {
    "Plugin.Activate": always({"Implements": ["NetworkDriver", "IpamDriver"]}),
    "NetworkDriver.GetCapabilities": always({"Scope": "local"}),
    "NetworkDriver.CreateNetwork": always({}),
    "NetworkDriver.DeleteNetwork": always({}),
    "IpamDriver.GetCapabilities": always({}),
    "IpamDriver.GetDefaultAddressSpaces": always(_SPACES),
    "IpamDriver.RequestPool": always({"PoolID": "pool", "Pool": "192.0.2.0/24"}),
    "IpamDriver.RequestAddress": always({"Address": "192.0.2.1/24"}),
    "IpamDriver.ReleaseAddress": always({}),
    "IpamDriver.ReleasePool": always({}),
}


async def stop_before_the_response(name, path):
    listener = listen(path)
    server = DriverServer(path, _CALLS, listener=listener)
    await server.start()
    with begin_contact(name):
        assert select.select([listener.socket], [], [], 30)[0], "Docker connects"
        await server.stop()


async def stop_after_the_response(name, path):
    is_activated = asyncio.Event()

    async def activate(body):
        is_activated.set()
        return await _CALLS["Plugin.Activate"](body)

    server = DriverServer(path, {**_CALLS, "Plugin.Activate": activate})
    await server.start()
    with begin_contact(name):
        await is_activated.wait()
        await server.stop()


def begin_contact(name):
    """Make Docker look the name up as a volume driver, so that no call follows the handshake."""
    return subprocess.Popen(["docker", "volume", "create", "-d", name], stderr=subprocess.DEVNULL)


async def main():
    for stop in (stop_before_the_response, stop_after_the_response):
        name = f"probe{os.urandom(4).hex()}"
        path = f"/run/docker/plugins/{name}.sock"
        await stop(name, path)
        server = DriverServer(path, _CALLS)
        await server.start()
        command = f"docker network create -d {name} --ipam-driver {name} {name} && docker network rm {name}"
        status, output = await asyncio.to_thread(subprocess.getstatusoutput, command)
        await server.stop()
        sys.stdout.write(f"{stop.__name__}: {output if status else 'works'}\n")


if __name__ == "__main__":
    asyncio.run(main())
