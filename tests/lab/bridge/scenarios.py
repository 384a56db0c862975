"""What users do with a Docker network, as shell scripts with the functions of prelude.sh."""

from typing import NamedTuple

from tests.lab.bridge.engine_config import BINDING, MTU, bridge_defaults

#: The host's second address on its link to $OUTSIDE.
SECOND_ADDRESS = "198.18.0.3"


class Scenario(NamedTuple):
    script: str
    output: str
    """What it prints on a bridge, with single spaces between words."""
    difference: str = ""
    """The first column of its row in the documented table, if it prints something else on weave."""
    on_weave: str = ""
    """What it prints there instead."""
    remedy: str = ""
    """A script that follows that row's remedy, and prints `output` on weave."""
    since: str = "20.10"
    """The oldest engine to which it applies."""
    differs_before: str = ""
    """The first engine on which the difference is gone, if there is one."""
    elsewhere: str = ""
    """A script that starts containers first: on weave, on a second host."""


_INTERFACE_NAME = "com.docker.network.endpoint.ifname"
#: At a start, Docker connects the networks in a random order. This is the order that can fail.
_CONNECT_AS_ETH0 = f"""docker network create vpn >/dev/null
    works docker network connect --driver-opt {_INTERFACE_NAME}=eth0 vpn one
    docker rm -f one >/dev/null; docker network rm vpn >/dev/null"""
_CONNECT_DURING_A_REQUEST = r"""serve one -p 8081:80; exec 3<>/dev/tcp/$HOST1/8081
docker network connect zzz one
printf 'GET / HTTP/1.0\r\n\r\n' >&3; timeout 10 cat <&3 2>/dev/null | grep served || echo lost
docker rm -f one >/dev/null; docker network rm zzz >/dev/null"""

#: These run in CI.
BASICS = {
    "names and aliases": Scenario(
        "fetch client web; fetch client www; fetch client $(docker exec web hostname)", "served served served"
    ),
    "published port": Scenario(
        """get 127.0.0.1:8080; fetch client $HOST1:8080
        get $HOST1:8080 outside; same $(last_client web) $OUTSIDE""",
        "served served served same",
    ),
    "outbound traffic": Scenario("works inside client ping -c1 -W3 $OUTSIDE", "works"),
    "multicast and broadcast": Scenario(
        "answer web; ask client 239.1.2.3; ask client 255.255.255.255", "heard heard"
    ),
    "own multicast route": Scenario(
        """device=$(inside client ip -o route get $(address web) | cut -d' ' -f3)
        works inside client ip route add 224.0.0.0/4 dev $device
        answer web; ask client 239.1.2.3; inside client ip route del 224.0.0.0/4""",
        "works heard",
    ),
}

_DATABASE = """SERVICES='
  db:
    image: busybox
    init: true
    command: sh -c "echo served >/index.html; exec httpd -f"
    healthcheck: {test: wget -qO- http://127.0.0.1, interval: 1s}
  app:
    image: busybox
    init: true
    command: sleep 1d
    links: ["db:database"]
    ports: ["80"]
    depends_on: {db: {condition: service_healthy}}'
"""

ORDINARY = {
    "own name and address": Scenario(
        "same $(docker exec web hostname -i) $(address web); fetch web web", "same served"
    ),
    "reverse lookup": Scenario(
        "docker exec client nslookup $(address web) | grep -o 'name = web'", "name = web"
    ),
    "name with the network as its domain": Scenario("fetch client web.$NET", "served"),
    "address that a neighbour sees": Scenario(
        "fetch client web; same $(last_client web) $(address client)", "served same"
    ),
    "own published port": Scenario("fetch web $HOST1:8080", "served"),
    "port on loopback": Scenario(
        "serve one -p 127.0.0.1:8081:80; get 127.0.0.1:8081; get $HOST1:8081 outside", "served unreachable"
    ),
    "random ports": Scenario(
        "serve one --expose 80 -P; get $HOST1:$(docker port one 80 | head -1 | cut -d: -f2) outside", "served"
    ),
    "UDP port": Scenario(
        "idle one -p 4446:4446/udp; answer one; outside python -I $DATAGRAMS ask $HOST1", "heard"
    ),
    "port in use": Scenario("idle one -p 8080:80 2>&1 | grep -o 'already allocated'", "already allocated"),
    "service on the host": Scenario(
        """idle one --add-host host.docker.internal:host-gateway
        python -m http.server -d /etc 8099 >/dev/null 2>&1 &
        retry curl -fs -o /dev/null 127.0.0.1:8099; fetch one host.docker.internal:8099/hostname""",
        "host1",
    ),
    "subnet broadcast": Scenario(
        """answer web
        ask client $(inside client ip -o -4 address | grep -F " $(address client)/" | cut -d' ' -f9)""",
        "heard",
    ),
    "large packets": Scenario("works inside client ping -c1 -W3 -s 8000 $(address web)", "works"),
    "fixed addresses": Scenario(
        """fixed=$(ipam Subnet | sed 's,0/.*,77,'); serve one --ip $fixed --mac-address 02:00:00:00:00:77
        fetch client $fixed; inside client ip neighbour show $fixed | grep -o '02:[0-9:]*'
        works idle two --ip $fixed""",
        "served 02:00:00:00:00:77 fails",
    ),
    "address that a container adds": Scenario(
        """extra=$(ipam Subnet | sed 's,0/.*,200,'); serve one
        inside one ip address add $extra/32 dev $(inside one ip -o route get $(address web) | cut -d' ' -f3)
        fetch client $extra""",
        "served",
    ),
    "container as a router": Scenario(
        """serve one; inside one ip address add 198.51.100.1/32 dev lo; idle two
        inside two ip route add 198.51.100.1 via $(address one); fetch two 198.51.100.1""",
        "served",
    ),
    "links and extra hosts": Scenario(
        "idle one --link web:linked --add-host extra:$(address web); fetch one linked; fetch one extra",
        "served served",
    ),
    "restart, rename and stop": Scenario(
        """serve one -p 8081:80; docker restart one >/dev/null; retry curl -fs 127.0.0.1:8081
        docker rename one two; fetch client two; docker stop two >/dev/null; fetch client two""",
        "served served unreachable",
    ),
    "restart after a crash": Scenario(
        """run -d --name one --restart on-failure:2 busybox sh -c 'wget -qO- http://web; exit 1' >/dev/null
        has_ended() { [ "$(docker inspect -f '{{.RestartCount}} {{.State.Status}}' one)" = '2 exited' ]; }
        retry has_ended; docker logs one""",
        "served served served",
    ),
    "shared namespace": Scenario(
        "docker run --rm --net=container:client busybox wget -qO- http://web", "served"
    ),
    "unprivileged container": Scenario(
        "run --user 1000 --cap-drop ALL --read-only busybox wget -qO- http://web", "served"
    ),
    "networks are isolated": Scenario(
        "NET=$OTHER idle one; fetch one $(address web); fetch one web; fetch one $HOST1:8080",
        "unreachable unreachable served",
    ),
    "connect and disconnect": Scenario(
        """NET=$OTHER serve one -p 8081:80; docker network connect --alias late $NET one; fetch client late
        docker network disconnect $OTHER one; get $HOST1:8081 outside; fetch one web
        docker network disconnect $NET one; fetch client late
        docker network connect $NET one; get $HOST1:8081 outside""",
        "served served served unreachable served",
    ),
    "two networks": Scenario(
        """serve one -p 8081:80; docker network connect $OTHER one; docker restart one >/dev/null
        NET=$OTHER idle two; fetch two one; fetch one web; get $HOST1:8081 outside""",
        "served served served",
    ),
    "also on the default bridge": Scenario(
        """NET=bridge serve one -p 8081:80; docker network connect $NET one; fetch client one
        docker network disconnect bridge one; get $HOST1:8081 outside""",
        "served served",
    ),
    "internal network": Scenario(
        """$CREATE --internal closed >/dev/null; NET=closed serve one; NET=closed idle two
        fetch two one; works inside two ping -c1 -W2 $OUTSIDE
        docker rm -f one two >/dev/null; $REMOVE closed >/dev/null""",
        "served fails",
    ),
    "listing by network": Scenario(
        """docker ps -f network=$NET --format '{{.Names}}' | sort
        docker network inspect -f '{{range .Containers}}{{println .Name}}{{end}}' $NET | sort""",
        "client web client web",
    ),
    "traffic counters": Scenario(
        """counted() { docker stats --no-stream --format '{{.NetIO}}' one | grep -o MB | wc -l; }
        idle one; inside one ping -qf -c 100 -s 20000 $(address web) >/dev/null; counted""",
        "2",
    ),
    "network in use": Scenario("works $REMOVE $NET; fetch client web", "fails served"),
    "pause": Scenario(
        "docker pause web >/dev/null; docker unpause web >/dev/null; fetch client web", "served"
    ),
    "own name server and search domain": Scenario(
        "idle one --dns $OUTSIDE --dns-search example.com --dns-option timeout:1; fetch one web", "served"
    ),
    "link-local address": Scenario(
        "serve one --link-local-ip 169.254.7.1; idle two --link-local-ip 169.254.7.2; fetch two 169.254.7.1",
        "served",
    ),
    "inspected MAC address": Scenario(
        """mac=$(docker inspect -f "{{.NetworkSettings.Networks.$NET.MacAddress}}" web)
        inside web ip -o link | grep -c " $mac " """,
        "1",
    ),
    "build": Scenario(
        """printf 'FROM busybox\\nRUN wget -qO- http://web\\n' |
            DOCKER_BUILDKIT=0 docker build --no-cache --network $NET -t built - 2>/dev/null | grep -x served
        docker rmi built >/dev/null""",
        "served",
    ),
    "sysctl of an endpoint": Scenario(
        """option=com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1
        NET=name=$NET,driver-opt=$option run busybox sh -c 'cat /proc/sys/net/ipv4/conf/eth*/log_martians' |
            grep -c 1""",
        "1",
        since="27",
    ),
    "IPv6": Scenario(
        """$CREATE --ipv6 --subnet fd00:7::/64 six >/dev/null 2>&1; NET=six idle one; NET=six idle two
        works retry docker exec two ping -6 -c1 -W1 one
        docker rm -f one two >/dev/null; $REMOVE six >/dev/null""",
        "works",
    ),
    "Compose project": Scenario(
        _DATABASE
        + """compose up -d --scale app=2 >/dev/null 2>&1
        compose exec -T app wget -qO- http://database </dev/null
        compose run --rm -T app wget -qO- http://db </dev/null 2>/dev/null
        docker exec client nslookup -type=a app. | grep -c '^Name'
        compose up -d --force-recreate db >/dev/null 2>&1; retry docker exec client wget -qO- http://db
        compose down >/dev/null 2>&1; fetch client db""",
        "served served 2 served unreachable",
    ),
}

DIFFERENCES = {
    "host to container": Scenario(
        "get $(address web)",
        "served",
        difference="The host connects to a container's address",
        on_weave="unreachable",
        remedy="""weave expose --network $NET >/dev/null; get $(address web)
        weave hide --network $NET >/dev/null""",
    ),
    "gateway": Scenario(
        """gateway=$(docker inspect -f "{{.NetworkSettings.Networks.$NET.Gateway}}" client)
        works inside client ping -c1 -W2 "$gateway" """,
        "works",
        difference="A container reaches the host at the network's gateway",
        on_weave="fails",
        remedy="idle one --add-host host:host-gateway; works docker exec one ping -c1 -W2 host",
    ),
    "address of eth0": Scenario(
        "fetch client $(inside web ip -o -4 address show eth0 | grep -oP 'inet \\K[^/]+')",
        "served",
        difference="A program advertises the address of `eth0` or of its default route",
        on_weave="unreachable",
        remedy="fetch client $(docker exec web hostname -i)",
    ),
    "source of relayed requests": Scenario(
        """get 127.0.0.1:8080
        same $(last_client web | cut -d. -f1-3) $(ipam Subnet | cut -d. -f1-3)""",
        "served same",
        difference="A program trusts the network's subnet for requests from the host to a published port",
        on_weave="served different",
        remedy="""get 127.0.0.1:8080
        same $(last_client web) $(NET=docker_gwbridge ipam Gateway)""",
    ),
    "firewall rule for the subnet": Scenario(
        """rule="DOCKER-USER -s $(ipam Subnet) -d $OUTSIDE -j DROP"
        iptables -I $rule; works inside client ping -c1 -W2 $OUTSIDE; iptables -D $rule""",
        "fails",
        difference="A firewall rule matches outbound traffic by the network's subnet or bridge",
        on_weave="works",
        remedy="""rule="DOCKER-USER -i docker_gwbridge -d $OUTSIDE -j DROP"
        iptables -I $rule; works inside client ping -c1 -W2 $OUTSIDE; iptables -D $rule""",
    ),
    "options of the bridge driver": Scenario(
        f"""$CREATE --opt {BINDING}=127.0.0.1 own >/dev/null 2>&1 || echo refused
        NET=own serve one -p 8081:80; get $HOST1:8081 outside
        docker rm -f one >/dev/null; $REMOVE own >/dev/null""",
        "unreachable",
        difference="The network has options of the bridge driver, such as `host_binding_ipv4`",
        on_weave="refused unreachable",
        remedy="serve one -p 127.0.0.1:8081:80; get $HOST1:8081 outside",
    ),
    "full-size packets": Scenario(
        "works inside client ping -c1 -W2 -M do -s 1472 $(address web)",
        "works",
        difference="A program sends packets of 1500 bytes that must not be fragmented",
        on_weave="fails",
        remedy="works inside client ping -c1 -W2 -M dont -s 1472 $(address web)",
    ),
    "multicast on a second network": Scenario(
        """docker network create aaa >/dev/null; NET=aaa idle one; answer one
        idle two; docker network connect aaa two; ask two 239.1.2.3
        docker rm -f one two >/dev/null; docker network rm aaa >/dev/null""",
        "heard",
        difference="A container on several networks uses multicast and names no interface",
        on_weave="alone",
        remedy="""docker network create aaa >/dev/null; NET=aaa idle one; answer one
        $CREATE --opt works.weave.multicast=false quiet >/dev/null
        NET=quiet idle two; docker network connect aaa two; ask two 239.1.2.3
        docker rm -f one two >/dev/null; docker network rm aaa >/dev/null; $REMOVE quiet >/dev/null""",
    ),
    "gateway priority": Scenario(
        """docker network create -o com.docker.network.bridge.enable_ip_masquerade=false aaa >/dev/null
        NET=aaa idle one; docker network connect --gw-priority 1 $NET one
        works inside one ping -c1 -W2 $OUTSIDE
        docker rm -f one >/dev/null; docker network rm aaa >/dev/null""",
        "works",
        difference="A container on several networks gives this one the highest `gw_priority`",
        on_weave="fails",
        remedy="""docker network create -o com.docker.network.bridge.enable_ip_masquerade=false aaa >/dev/null
        docker network create out >/dev/null
        NET=aaa idle one; docker network connect $NET one; docker network connect --gw-priority 1 out one
        works inside one ping -c1 -W2 $OUTSIDE
        docker rm -f one >/dev/null; docker network rm aaa out >/dev/null""",
        since="28",
    ),
    "bridge added to a running container": Scenario(
        f"docker network create zzz >/dev/null; {_CONNECT_DURING_A_REQUEST}",
        "served",
        difference=(
            "`docker network connect` adds a bridge network to a running container, such as Traefik,"
            " that is only on weave networks"
        ),
        on_weave="lost",
        remedy=f"docker network create --internal zzz >/dev/null; {_CONNECT_DURING_A_REQUEST}",
    ),
    "interface name": Scenario(
        """NET=name=$NET,driver-opt=com.docker.network.endpoint.ifname=lan idle one
        works inside one ip link show lan""",
        "works",
        difference="Before Docker 29.8, Compose's `interface_name` does not end in 0",
        on_weave="fails",
        remedy="""NET=name=$NET,driver-opt=com.docker.network.endpoint.ifname=lan0 idle one
        works inside one ip link show lan0""",
        differs_before="29.8",
        since="28",
    ),
    "another interface is named eth0": Scenario(
        f"""NET=name=$NET,driver-opt={_INTERFACE_NAME}=eth1 idle one
        {_CONNECT_AS_ETH0}""",
        "works",
        difference="A container is also on a bridge network, whose `interface_name` is `eth0`",
        on_weave="fails",
        remedy=f"""$CREATE --internal closed >/dev/null; NET=closed idle one
        {_CONNECT_AS_ETH0}; $REMOVE closed >/dev/null 2>&1""",
        since="28",
    ),
    "removing the network": Scenario(
        """$CREATE gone >/dev/null; docker network rm gone >/dev/null
        for _ in $(seq 25); do docker network inspect gone >/dev/null 2>&1 && break; sleep 0.2; done
        works docker network inspect gone; $REMOVE gone >/dev/null 2>&1""",
        "fails",
        difference="`docker network rm` or `prune` removes an unused network",
        on_weave="works",
        remedy="$CREATE gone >/dev/null; $REMOVE gone >/dev/null; works docker network inspect gone",
    ),
}

_RESTART = "docker stop $L >/dev/null; works docker start $L; retry docker exec client wget -qO- http://web"

#: Tools that treat all containers alike, including those of weave.
TOOLS = {
    "recreating all containers": Scenario(
        """for name in $(docker ps --format '{{.Names}}' | tac); do $RECREATE $name; done
        retry docker exec client wget -qO- http://www; get $HOST1:8080 outside""",
        "served served",
    ),
    "backup script": Scenario(
        f"L=$(docker ps -q); {_RESTART}",
        "works served",
        difference="A backup script runs `L=$(docker ps -q); docker stop $L; docker start $L`",
        on_weave="fails served",
        remedy=f'L=$(docker ps -q | grep -vF "$(docker ps -qf label=works.weave)"); {_RESTART}',
    ),
}

#: Scenarios on an engine with these settings in daemon.json, and an uplink with MTU 1450.
CONFIGURED_ENGINE = {
    "userland-proxy": False,
    "ip": "127.0.0.2",
    "icc": False,
    **bridge_defaults({BINDING: "127.0.0.1", MTU: "1400", "com.docker.network.host_ipv4": SECOND_ADDRESS}),
}
CONFIGURED = {
    "settings for docker0 only": Scenario("get 127.0.0.1:8080; fetch client web", "served served"),
    "default address of ports": Scenario(
        "get $HOST1:8080 outside; serve one -p 0.0.0.0:8081:80; get $HOST1:8081 outside",
        "unreachable served",
        since="24",
    ),
    "default MTU": Scenario("docker exec client cat /sys/class/net/eth0/mtu", "1400", since="24"),
    "default source address": Scenario(
        f"""nsenter --net=/run/outside python -m http.server -d /etc 8099 >/dev/null 2>/tmp/requests &
        retry outside curl -fs -o /dev/null 127.0.0.1:8099; fetch client $OUTSIDE:8099/hostname >/dev/null
        same $(tail -1 /tmp/requests | cut -d' ' -f1) {SECOND_ADDRESS}""",
        "same",
        since="24",
    ),
    "neighbour's published port": Scenario(
        "serve one -p 0.0.0.0:8081:80; fetch client $HOST1:8081",
        "served",
        difference='With `"userland-proxy": false`, a container connects to a port that its host publishes',
        on_weave="unreachable",
        remedy="serve one -p 0.0.0.0:8081:80; fetch client one",
    ),
}
