"""Examples for `weave help COMMAND` and the reference, imported only for help. A test parses each line."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

#: Command -> pairs of a command line and what it does.
EXAMPLES: Final[Mapping[str, tuple[tuple[str, str], ...]]] = {
    "launch": (
        ("weave launch --encrypt", "on the first host; then 'weave invite' prints the command for the next"),
        ("weave launch --join weave1_...", "on each further host, as 'weave invite' has printed it"),
        ("weave launch", "on the first host, without encryption"),
        ("weave launch --wait=2m host1", "join host1, and wait until it is connected"),
        ("weave launch --password-file /root/weave-password host1 host2", "join with a password"),
    ),
    "relaunch": (
        ("weave relaunch", "after installing a new version"),
        ("weave relaunch --log-level=debug", "change one option and keep all others"),
        ("weave relaunch --unset log-level --dry-run", "list what going back to the default would do"),
    ),
    "stop": (("weave stop && weave launch --resume", "stop, and start again with the same options"),),
    "reset": (
        ("weave reset --dry-run", "list what would be removed"),
        ("weave reset", "leave the mesh"),
    ),
    "launch-router": (("weave launch-router --no-dns host1", "a router without weaveDNS"),),
    "launch-plugin": (
        ("weave launch-plugin --mesh-network-name=mesh", "name the Docker network 'mesh'"),
        ("weave launch-plugin --managed", "for a swarm, on each of its hosts"),
    ),
    "launch-proxy": (
        ("weave launch-proxy --rewrite-inspect", "show weave addresses in 'docker inspect'"),
        ("weave launch-proxy -H tcp://0.0.0.0:12375 --tlsverify", "for remote clients with certificates"),
    ),
    "stop-router": (("weave stop-router", "containers lose other hosts within a minute, and new ones fail"),),
    "stop-plugin": (("weave stop-plugin", "also removes the network 'weave' if it is unused"),),
    "stop-proxy": (("weave stop-proxy", "containers started through it stay connected"),),
    "run": (
        ("weave run --name db -e MODE=test postgres", "with a free address"),
        ("weave run 10.2.1.1/24 net:default --name db postgres", "with a fixed and a free address"),
    ),
    "attach": (
        ("weave attach db", "with a free address"),
        ("weave attach 10.2.1.1/24 net:10.32.8.0/24 db", "with addresses in two subnets"),
    ),
    "detach": (("weave detach 10.2.1.1/24 db", "remove only this address"),),
    "ps": (("weave ps weave:expose db", "show addresses of this host and of container db"),),
    "start": (("weave start 10.2.1.1/24 db", "with this address"),),
    "restart": (("weave restart db", "keep the addresses of container db"),),
    "place": (
        ("weave place --apply && docker compose up -d", "run the services that x-weave-hosts puts here"),
        ("weave place web cache", "without x-weave-hosts: these two services, and no others"),
        ("weave place --apply --dry-run", "show the changes to the files"),
        ("weave place", "show where the services run"),
    ),
    "network": (
        ("weave network create shop", "then use 'docker run --net=shop' on any host"),
        ("weave network create --subnet 10.33.0.0/16 --internal db", "without access to the outside"),
        ("weave network inspect shop", "show its subnet, options and hosts"),
        ("weave network rm shop", "remove it from all hosts"),
    ),
    "expose": (
        ("weave expose --network shop", "reach db.shop.weave.local from this host"),
        ("weave expose 10.2.1.254/24 -h gateway.weave.local", "give the host an address and a name"),
    ),
    "hide": (
        ("weave hide 10.2.1.254/24", "undo 'weave expose'"),
        ("weave hide --network shop", "leave an isolated network"),
    ),
    "forward": (
        ("weave forward db:5432", "listen on port 5432 of this machine"),
        ("weave forward --network shop db:5432 15432", "the db of one network, on another port"),
    ),
    "discovery": (
        ("weave discovery enable --real-names shop", "on the host that runs Traefik or Prometheus"),
        ("weave discovery enable --label-prefix traefik. shop", "share only Traefik's labels"),
        ("weave discovery ls", "also names the hosts whose labels are missing"),
        ("weave discovery share homepage.", "with --only-networks: let other hosts read these labels too"),
        ("weave discovery disable shop", "remove the socket"),
    ),
    "env": (("eval $(weave env)", "use the proxy for all docker commands in this shell"),),
    "config": (("docker $(weave config) ps", "use the proxy for one docker command"),),
    "dns-lookup": (("weave dns-lookup db", "look up db.weave.local"),),
    "dns-add": (
        ("weave dns-add db -h database.weave.local", "add another name for container db"),
        ("weave dns-add 192.0.2.7 -h printer.weave.local", "add a name for an external address"),
    ),
    "dns-remove": (("weave dns-remove db -h database.weave.local", "undo 'weave dns-add'"),),
    "dns-args": (
        ("docker run --net=weave $(weave dns-args) nginx", "a container that resolves names on all hosts"),
    ),
    "dns-default": (
        ("weave dns-default enable", "all containers on this host use weaveDNS after Docker's next restart"),
        ("weave dns-default enable --fallback 192.0.2.53", "choose the server for when weave is stopped"),
        ("weave dns-default disable --dry-run", "show how daemon.json would be restored"),
    ),
    "status": (
        ("weave status", "show whether all hosts are connected"),
        ("weave status services", "show what runs on which host"),
        ("weave status dns", "list the containers of all hosts"),
        ("weave status connections", "list connections, with errors"),
        ("weave status topology --svg mesh.svg", "draw the mesh"),
        ("weave status peers --watch=5s", "refresh every five seconds"),
    ),
    "doctor": (
        ("weave doctor", "before a launch, or when something does not work"),
        ("weave doctor --wait 60s -o json", "for scripts: wait up to a minute for all checks to pass"),
    ),
    "connectivity": (
        ("weave connectivity test", "between two containers on this host"),
        ("weave connectivity test --hosts", "also to all other hosts"),
        ("weave connectivity test --hosts host2,host3", "also to these two hosts"),
    ),
    "report": (("weave report -f '{{.Router.NickName}}'", "print the nickname of this host"),),
    "invite": (
        ("weave invite", "for one host, within an hour"),
        ("weave invite --uses 20 --expires 24h --quiet", "a token for cloud-init or Ansible"),
        ("weave invite --dial 203.0.113.7", "from behind NAT, for the server at that address"),
        ("weave invite ls", "list the open invitations of this host"),
    ),
    "revoke": (("weave revoke host2", "lock host2 out, and reclaim its addresses"),),
    "connect": (
        ("weave connect host3", "add host3"),
        ("weave connect --replace host3 host4:7000", "connect to these two only"),
    ),
    "forget": (("weave forget host3", "undo 'weave connect host3'"),),
    "rmpeer": (("weave rmpeer host3", "take over the addresses of host3"),),
    "rejoin": (("weave rejoin", "on a cloned host, when 'weave status' asks for it"),),
    "prime": (("weave prime", "wait before the first container is started"),),
    "install-service": (
        ("weave install-service", "after 'weave launch', with the same options"),
        ("weave install-service --dry-run", "print the units"),
        ("weave install-service --uninstall", "go back to containers"),
    ),
    "setup": (("weave setup", "build the image now, so that the first launch is fast"),),
    "version": (("weave version", "versions of the command and of running daemons"),),
    "completion": (
        ("source <(weave completion bash)", "in this shell; add it to ~/.bashrc to keep it"),
        ("weave completion fish | source", "in this fish shell"),
    ),
    "help": (
        ("weave help launch", "help for 'weave launch'"),
        ("weave help join", "how to add a host"),
        ("weave help --all", "list all commands"),
    ),
}
