"""Replaces a container with one made from its inspect data, as Watchtower does. Runs on a lab host."""

import sys

import docker
from docker.errors import DockerException

#: Followed by the container's name. The directory's modules must not shadow those of the standard library.
RECREATE = f"{sys.executable} -P {__file__}"


def recreate(name: str) -> None:
    api = docker.APIClient("unix:///run/docker.sock", version="auto")
    details = api.inspect_container(name)
    endpoints = {
        network: {
            **{key: endpoint[key] for key in ("IPAMConfig", "MacAddress", "DriverOpts")},
            "Aliases": [alias for alias in endpoint["Aliases"] or () if alias != details["Id"][:12]],
        }
        for network, endpoint in details["NetworkSettings"]["Networks"].items()
    }
    first, *others = endpoints
    config = details["Config"] | {
        "Labels": {**details["Config"]["Labels"], "recreated": ""},
        "MacAddress": endpoints[first]["MacAddress"],  # engines before 25 read it only here
        "HostConfig": details["HostConfig"] | {"NetworkMode": first},
        "NetworkingConfig": {"EndpointsConfig": {first: endpoints[first]}},
    }
    if details["HostConfig"]["UTSMode"] == "host":  # Docker refuses the name that it shows
        del config["Hostname"]
    api.remove_container(name, force=True)
    api.create_container_from_config(config, name)
    for network in others:  # engines before 25 create a container with only one network
        body = {"Container": name, "EndpointConfig": endpoints[network]}
        api.post(f"{api.base_url}/networks/{network}/connect", json=body).raise_for_status()
    api.start(name)


if __name__ == "__main__":
    try:
        recreate(sys.argv[1])
    except (DockerException, OSError) as error:  # the random steps take any traceback for a bug
        sys.exit(str(error))
