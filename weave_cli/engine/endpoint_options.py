"""Options of a container's endpoint, as in `docker network connect --driver-opt`."""

from __future__ import annotations

from typing import Final

#: Docker's own label for `--mac-address`. Engines from version 25 on take no MAC address when they connect a
#: container that exists already, but pass options on to the driver.
MAC_OPTION: Final = "com.docker.network.endpoint.macaddress"

#: The name of the interface in the container, `interface_name` in Compose files. Docker since version 28.
INTERFACE_NAME_OPTION: Final = "com.docker.network.endpoint.ifname"
