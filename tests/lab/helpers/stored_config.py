"""Reads how a host's daemons are configured."""

import json

from weave_cli.base.constants import CONFIG_DIRECTORY, DISCOVERY_DIRECTORY, LABEL, VIRTUAL_DEVICES
from weave_cli.base.secret_files import CONTAINER_KEY

CONFIG = CONFIG_DIRECTORY
STATE = "$(docker volume inspect -f '{{.Mountpoint}}' weavedb)"
#: Everything except images, which are slow to build. Docker 23 and later keep named volumes without --all.
PRUNE = (
    "docker system prune -f --volumes && { docker volume prune -af || true; }"
    " && ! docker volume inspect weavedb"
)
#: This also removes the copy that `weave stop` makes, so that only the router's backup is left.
LOSE_VOLUME_ONLY = f"docker volume rm weavedb && rm -r {CONFIG}/weavedb"
#: Like a lost disk, this leaves no copy.
LOSE_VOLUME = f"{LOSE_VOLUME_ONLY} && (cd {CONFIG}/discovery && rm -f weave.db share.json members.json)"


def read_config(host):
    return json.loads(host.run("weave status config -o json"))["data"]


def read_effective(host):
    """What Docker gives each daemon, apart from the image and the first peers."""
    containers = json.loads(host.run("docker inspect $(docker ps -q --filter label=works.weave)"))
    effective = {"password": host.sh("docker cp weave:/weave/password - | tar -xO").stdout}
    for container in containers:
        config, host_config = container["Config"], container["HostConfig"]
        # Earlier releases lack these mounts.
        binds = [
            bind
            for bind in host_config["Binds"]
            if not bind.startswith((DISCOVERY_DIRECTORY, CONFIG, VIRTUAL_DEVICES))
            and not bind.endswith("/containers:ro")
        ]
        if container["Name"] == "/weaveplugin":
            # An upgrade adds these capabilities.
            added = ("DAC_OVERRIDE", "SYS_ADMIN", "SYS_PTRACE")
            host_config["CapAdd"] = [name for name in host_config["CapAdd"] if not name.endswith(added)]
        if container["Name"] == "/weaveplugin" and config["Labels"][LABEL] in ("0.3.0", "0.4.0", "0.5.0"):
            # An upgrade lifts AppArmor's profile.
            host_config["SecurityOpt"].append("apparmor=unconfined")
        # An upgrade from before 0.10.2 adds this label.
        config["Labels"].setdefault("com.centurylinklabs.watchtower.enable", "false")
        host_config["SecurityOpt"] = sorted(host_config["SecurityOpt"] or ())
        effective[container["Name"]] = {
            "options": sorted({text for text in config["Cmd"] if text.startswith("-")} - {"--resume"}),
            "variables": sorted(
                text for text in config["Env"] if not text.startswith(("PYTHON", CONTAINER_KEY))
            ),
            "labels": {key: text for key, text in config["Labels"].items() if "works.weave" not in key},
            "host": {**host_config, "Binds": sorted(binds)},
        }
    return effective
