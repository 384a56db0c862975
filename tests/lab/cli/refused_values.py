"""The values that each command refuses, on a member with the network `shop` and the container `box`.

`box` is attached with $BOX, and the host is exposed with $GATE.
"""

from __future__ import annotations

from typing import Final

#: Command -> its arguments -> a part of the error. Where possible, a valid value precedes the refused one.
REFUSED: Final = {
    "store-placement": {"shop x": "invalid placement"},
    "launch": {
        "--nickname $UNSET --encrypt": "--nickname needs a value",
        "--token $UNSET --encrypt": "--token needs a value",
        "--nickname other $HOST2": "already running",
    },
    "launch-router": {"--nickname other $HOST1,$HOST2": "with spaces"},
    "launch-plugin": {"--mesh-network-name=host": "Docker reserves", "--managed": "not part of a swarm"},
    "launch-proxy": {"-H 'unix:///run/my proxy.sock'": "without spaces"},
    "relaunch": {
        "--nickname other --mesh-network-name=default": "Docker reserves",
        "--nickname other -H 'unix:///run/my proxy.sock'": "without spaces",
        "--nickname other --hostname-match '('": "incorrect hostname match",
        "--nickname other --host $HOST2": "not an address of this host",
        "--nickname other --password-file ''": "password file",
        "--ipalloc-default-subnet 10.99.0.0/16": "does not overlap",
        "--unset password": "without its secret",
    },
    "reset": {"": "--force"},
    "connect": {
        "--replace $HOST1,$HOST2": "with spaces",
        "--replace $HOST2:99999 ''": "unknown port",
    },
    "invite": {"--address $HOST1 --address http://host": "invalid peer name"},
    "invite rm": {"$INVITATION other": "not the ID"},
    "revoke": {"nobody": "nobody"},
    "rmpeer": {"host2": "host2"},
    "network create": {
        "default": "Docker reserves",
        "shop --internal": "already exists",
        "other --subnet 127.0.0.0/24": "loopback",
    },
    "network rm": {"shop": "is exposed", "other": "other"},
    "network wait": {"other": "no such shared network"},
    "place": {"web": "no Compose file"},
    "discovery enable": {"other": "not a weave network", "shop --label-prefix ''": "prefix"},
    "discovery share": {"homepage. ''": "prefix", "homepage.": "--only-networks"},
    "discovery unshare": {"traefik.": "--only-networks"},
    "expose": {
        "10.2.1.1/24 $GATE/24 $BOX/12 -h other.weave.local": "already",
        "-h $UNSET --without-masquerade": "-h needs a value",
        "--network shop --allow-from 192.0.2.0/24 --allow-from lan": "invalid subnet",
    },
    "hide": {"$GATE/12 10.2.1.1": "invalid address", "--network ''": "no such shared network"},
    "forward": {"box:99999": "99999"},
    "connectivity": {"test --hosts nobody": "nobody"},
    "dns-default enable": {"--fallback nowhere": "nowhere"},
    "dns-add": {"10.2.1.1 nobody -h other.weave.local": "nobody"},
    "dns-remove": {"$BOX nobody": "nobody"},
    "run": {"10.2.1.1/24 127.0.0.1/8 busybox true": "loopback"},
    "start": {"10.2.1.1/24 127.0.0.1/8 box": "loopback"},
    "restart": {"nobody": "nobody"},
    "attach": {"--rewrite-hosts 10.2.1.1/24 $BOX/24 $GATE/12 box": "already"},
    "detach": {"$BOX/12 10.2.1.1 box": "invalid address"},
    "attach-bridge": {"absent": "absent", "weave": "to itself"},
    # These take no value.
    **{
        command: {"host2": "unexpected extra argument"}
        for command in (
            "stop", "stop-router", "stop-plugin", "stop-proxy", "rejoin", "prime", "setup", "install-service",
            "dns-default disable", "create-bridge", "attach-router",
        )
    },
}  # fmt: skip

#: These change nothing either, but exit with status 0, because what they would remove is absent.
IGNORED: Final = {
    "forget": {"$HOST1,$HOST2": "is not a target"},
    "hide": {"$GATE/24": "did not have"},
    "detach": {"$BOX/24 box": "did not have"},
    "discovery disable": {"other": "not enabled"},
}

#: Failing command lines that do change something, as scripts for Weave Net expect -> a command that shows it.
#: Likewise, `rmpeer`, `dns-add` and `dns-remove` continue after an argument for which the router fails.
EXCEPTIONS: Final = {
    "connect $HOST2:7 $HOST1,$HOST2": "weave status targets | grep :7",
    "run $GATE/12 --name killed busybox sleep 1d": "docker wait killed",
    "attach --or-die $GATE/12 box": "docker wait box",
    "start $GATE/12 plugged": "docker wait plugged",
}

READ_ONLY: Final = {
    "status", "ps", "doctor", "report", "version", "env", "config", "completion", "help", "dns-args",
    "dns-lookup", "invite ls", "network", "network ls", "network inspect", "discovery", "discovery ls",
    "dns-default", "bridge-type", "docker-bridge-ip", "proxy-env", "proxy-config", "setup-cni", "launch-dns",
    "stop-dns",
}  # fmt: skip
