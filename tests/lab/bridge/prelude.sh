# Shell functions for the scenarios. $NET and $OTHER are two networks of the kind under test, which $CREATE
# creates and $REMOVE removes. The containers `web` and `client` run on $NET; $OUTSIDE is another machine.

# run ARGUMENTS...: a container on $NET that is removed after the scenario.
run() { docker run --init --label scenario --net="$NET" "$@"; }

# idle NAME OPTIONS...
idle() { run -d --name "$@" busybox sleep 1d >/dev/null; }

# serve NAME OPTIONS...: a web server that responds with "served".
serve() {
    run -d --name "$@" busybox sh -c 'echo served >/index.html; exec httpd -fvv' >/dev/null &&
        retry inside "$1" curl -fs -o /dev/null 127.0.0.1
}

# inside CONTAINER COMMAND...: a program of the host, in the container's network namespace.
inside() { nsenter --net --target "$(docker inspect -f '{{.State.Pid}}' "$1")" "${@:2}"; }

# outside COMMAND...: on another machine.
outside() { nsenter --net=/run/outside "$@"; }

# address CONTAINER: its address on $NET.
address() { docker inspect -f "{{.NetworkSettings.Networks.$NET.IPAddress}}" "$1"; }

# ipam FIELD: Subnet or Gateway of $NET.
ipam() { docker network inspect -f "{{(index .IPAM.Config 0).$1}}" "$NET"; }

# get URL [PREFIX...]
get() { "${@:2}" curl -fs -m 3 "$1" || echo unreachable; }

# fetch CONTAINER URL: with the container's resolver.
fetch() { docker exec "$1" timeout 4 wget -qO- "http://$2" 2>/dev/null || echo unreachable; }

# last_client CONTAINER: the address from which its last request came.
last_client() { docker logs "$1" 2>&1 | grep url: | tail -1 | grep -oE '[0-9]+(\.[0-9]+){3}'; }

# answer CONTAINER: reply to datagrams until the scenario ends. ask CONTAINER ADDRESS: send some.
answer() {
    nsenter --net --target "$(docker inspect -f '{{.State.Pid}}' "$1")" \
        python -I "$DATAGRAMS" answer >/dev/null 2>&1 &
}
ask() { inside "$1" python -I "$DATAGRAMS" ask "$2"; }

same() { if [ -n "$1" ] && [ "$1" = "$2" ]; then echo same; else echo different; fi; }
works() { if "$@" >/dev/null 2>&1; then echo works; else echo fails; fi; }

retry() {
    local deadline=$((SECONDS + 60))
    while [ $SECONDS -lt $deadline ]; do "$@" && return; sleep 0.2; done
    return 1
}

# compose ARGUMENTS...: a project whose services are in $SERVICES, and whose network is $NET.
compose() {
    printf 'services:\n%s\nnetworks:\n  default: {external: true, name: %s}\n' "$SERVICES" "$NET" >/tmp/project.yml
    $COMPOSE -p project -f /tmp/project.yml "$@"
}

finish() {
    jobs -p | xargs -r kill
    for label in scenario com.docker.compose.project={project,home}; do docker ps -aq -f label=$label; done | sort -u |
        xargs -r docker rm -f >/dev/null
}
trap finish EXIT
