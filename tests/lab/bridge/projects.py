"""What existing projects rely on. The remedies use the recipes of docs/guides/moving.md."""

import re
from pathlib import Path

from tests.lab.bridge.scenarios import Scenario
from tests.lab.helpers.daemons import DNSMASQ_PROGRAM
from tests.lab.needs import CACHE

TRAEFIK = CACHE / "traefik-3/traefik"

_GUIDE = (Path(__file__).parents[3] / "docs/guides/moving.md").read_text()
_RELAY, _RENAME = re.findall(r"```yaml\n(.*?)```", _GUIDE, re.DOTALL)

_APP = """COMPOSE='docker compose' SERVICES='
  app:
    image: busybox
    init: true
    command: sh -c "echo served >/index.html; exec httpd -f"'
"""
#: nginx LOCATION_SETTINGS [SERVER_SETTINGS]
_NGINX = """nginx() {
    echo "server { $2 location / { $1 } }" >/tmp/site.conf
    run -d --name nginx -v /tmp/site.conf:/etc/nginx/conf.d/site.conf nginx >/dev/null
    retry inside nginx curl -fs -o /dev/null 127.0.0.1
}
"""
_BEHIND_NGINX = f"{_APP}{_NGINX} compose up -d >&2; nginx 'proxy_pass http://app;'\n"
_IS_SERVED = "retry docker exec client wget -qO /dev/null http://app; fetch client nginx"
_VISITOR = (
    _NGINX
    + """nginx 'return 200 $remote_addr;' "set_real_ip_from 172.16.0.0/12;"
same $(inside client curl -s -H 'X-Real-IP: 203.0.113.7' $(address nginx)) 203.0.113.7"""
)
_BINDS_HOSTNAME = """run -d --name one -p 8081:80 $OPTION alpine/socat \
    sh -c 'echo served >/index.html; httpd -p 81
    exec socat TCP4-LISTEN:80,bind=$HOSTNAME,fork TCP:127.0.0.1:81' >&2
retry docker exec client wget -qO- http://one; get $HOST1:8081 outside"""
_DNSMASQ = f"""{_APP} compose up -d >&2; app=$(compose ps -q app)
inside $app {DNSMASQ_PROGRAM} -x /run/dnsmasq.pid --no-resolv --address=/nas.test/192.0.2.9 -i eth0 $OPTION
works docker exec client timeout 4 nslookup -type=a nas.test. $(address $app); kill $(cat /run/dnsmasq.pid)"""
#: A veth pair stands in for the tunnel.
_VPN = """idle vpn; NET=none idle laptop
inside vpn ip link add wg0 type veth peer name wg0 netns $(docker inspect -f '{{.State.Pid}}' laptop)
inside vpn sh -c 'ip address add 198.51.100.1/24 dev wg0; ip link set wg0 up'
inside vpn sh -c "echo 1 >/proc/sys/net/ipv4/ip_forward; iptables -t nat -A POSTROUTING $RULE"
inside laptop sh -c 'ip address add 198.51.100.2/24 dev wg0; ip link set wg0 up'
inside laptop ip route add default via 198.51.100.1
fetch laptop $(address web); works inside laptop ping -c1 -W3 $OUTSIDE"""
#: The site `one` starts last, so its route shows that Traefik has seen all containers.
_HOST_SERVICE = f"""sockets=/run
[ $NET = plain ] || {{ weave discovery enable $NET >&2; sockets=/var/lib/weave-discovery/$NET; }}
NET=host run -d -l traefik.enable=true -l 'traefik.http.routers.home.rule=Host(`home.example.com`)' \
    -l traefik.http.services.home.loadbalancer.server.port=8123 \
    busybox sh -c 'echo served >/index.html; exec httpd -f -p 8123' >&2
run -d -p 8081:80 -v {TRAEFIK}:/traefik -v $sockets:/sockets --add-host host.docker.internal:host-gateway \
    alpine/socat /traefik --global.checknewversion=false --providers.docker.exposedbydefault=false \
    --providers.docker.endpoint=unix:///sockets/docker.sock >&2
serve one --expose 80 -l traefik.enable=true; retry curl -fs -o /dev/null -H Host:one 127.0.0.1:8081
curl -s -m 10 -H Host:home.example.com 127.0.0.1:8081"""
_SERVICE = """service() {
    run -d -l com.docker.compose.project=$1 -l com.docker.compose.service=$2 --network-alias $2 "${@:3}" \
        -l com.docker.compose.oneoff=False busybox sh -c "echo $1 >/index.html; exec httpd -f" >&2
}
"""
#: The app waits until both services are known, and then prints whose it reaches.
_CLIENT = f"""{_SERVICE} service own app --name app $([ $NET = plain ] || weave dns-args)
docker network connect $OTHER app
for network in $NET $OTHER; do retry docker exec app wget -qO /dev/null http://redis.$network; done
docker exec app sh -c "for _ in \\$(seq 30); do wget -qO- http://${{NAME:-redis}}; done" | sort -u"""
_OWN_REDIS = f"{_SERVICE} service own redis\n"
_OTHER_REDIS = f"{_SERVICE} NET=$OTHER service other redis --name redis\n"

_NAMES_ETH0 = "A program listens on `eth0`, or a firewall rule in the container names it"

PROJECTS = {
    "own project's service": Scenario(_CLIENT, "own", elsewhere=_OWN_REDIS + _OTHER_REDIS),
    "another project's service on this host": Scenario(
        _OTHER_REDIS + _CLIENT,
        "own",
        elsewhere=_OWN_REDIS,
        difference="A service is on another host, and another project has a local one of that name",
        on_weave="other",
        remedy=f"NAME=redis.$NET; {_OTHER_REDIS}{_CLIENT}",
    ),
    "update behind nginx": Scenario(
        f"{_BEHIND_NGINX} for _ in 1 2 3; do compose up -d --force-recreate app >&2; {_IS_SERVED}; done",
        "served served served",
    ),
    "update that keeps the old container": Scenario(
        f"""{_NGINX} serve app; nginx 'proxy_pass http://app;'
        docker stop app >&2; docker rename app old; serve app; docker rm old >&2; {_IS_SERVED}""",
        "served",
    ),
    "update that renames the old container while it runs": Scenario(
        f"""{_NGINX} serve app; nginx 'proxy_pass http://app;'
        docker rename app old; sleep 3; docker stop old >&2; serve app; docker rm old >&2; {_IS_SERVED}""",
        "served",
        difference="An update renames the running container, and removes it after the new one has started",
        on_weave="unreachable",
        remedy=f"""{_NGINX} serve app; nginx 'proxy_pass http://app;'
        docker rm -f app >&2; serve app; {_IS_SERVED}""",
    ),
    "subnet of the first bridge": Scenario(
        """docker stop web client >&2; docker network rm docker_gwbridge >&2
        NET=first; docker network create first >&2; subnet=$(ipam Subnet); docker network rm first >&2
        $CREATE --subnet $subnet first >&2; serve one -p 8081:80; get $HOST1:8081 outside
        docker rm -f one >&2; $REMOVE first >&2; docker start web client >&2""",
        "served",
    ),
    "trusted proxies": Scenario(_VISITOR, "same"),
    "server that binds its hostname": Scenario(
        _BINDS_HOSTNAME,
        "served served",
        difference="A server binds `$HOSTNAME` and publishes its port",
        on_weave="served unreachable",
        remedy=f"OPTION='-e HOSTNAME=0.0.0.0'; {_BINDS_HOSTNAME}",
    ),
    "dnsmasq": Scenario(
        _DNSMASQ,
        "works",
        difference=_NAMES_ETH0,
        on_weave="fails",
        remedy=f"OPTION=--interface=ethwe0; {_DNSMASQ}",
    ),
    "dnsmasq whose settings are fixed": Scenario(
        _DNSMASQ,
        "works",
        difference=_NAMES_ETH0,
        on_weave="fails",
        remedy=f"""echo '{_RENAME}' >/tmp/rename.yml
        {_DNSMASQ.replace("compose up", "compose -f /tmp/rename.yml up")}""",
    ),
    "VPN server": Scenario(
        f"RULE='-o eth0 -j MASQUERADE'; {_VPN}",
        "served works",
        difference=_NAMES_ETH0,
        on_weave="unreachable works",
        remedy=f"RULE='-o eth+ -j MASQUERADE'; {_VPN}",
    ),
    "host-network service behind Traefik": Scenario(
        _HOST_SERVICE,
        "served",
        difference="A container with `network_mode: host` has Traefik labels",
        on_weave="404 page not found",
        remedy=f"echo '{_RELAY}' | sed s/proxy/$NET/ | $COMPOSE -p home -f - up -d >&2; {_HOST_SERVICE}",
        since="28",
    ),
}
