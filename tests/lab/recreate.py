"""Replaces a container with one made from its inspect data, as Watchtower does. Runs on a lab host."""

import sys

import docker

#: Followed by the container's name. The directory's modules must not shadow those of the standard library.
RECREATE = f"{sys.executable} -P {__file__}"


def recreate(name: str) -> None:
    api = docker.APIClient("unix:///run/docker.sock", version="auto")
    details = api.inspect_container(name)
    ((network, endpoint),) = details["NetworkSettings"]["Networks"].items()
    settings = {key: endpoint[key] for key in ("IPAMConfig", "MacAddress")}
    config = details["Config"] | {
        "MacAddress": endpoint["MacAddress"],  # engines before 25 read it only here
        "HostConfig": details["HostConfig"] | {"NetworkMode": network},
        "NetworkingConfig": {"EndpointsConfig": {network: settings}},
    }
    api.remove_container(name, force=True)
    api.start(api.create_container_from_config(config, name))


if __name__ == "__main__":
    recreate(sys.argv[1])
