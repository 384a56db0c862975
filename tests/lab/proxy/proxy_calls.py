"""Docker calls that are compared with and without the proxy, starting from the same state."""

from __future__ import annotations

from typing import Final

#: One shell command per line. Later lines clean up after earlier ones. `DATA` is a directory.
CALLS: Final = r"""
docker version --format '{{.Server.Version}} {{.Server.APIVersion}} {{.Client.APIVersion}}'
docker ps -a --format '{{.Names}} {{.Image}} {{.Command}}' | grep -v weave
docker create -i --name d1 $NONE --label a=b -p 80 busybox cat
docker create --name d1 $NONE busybox true
docker inspect --format '{{json .Config}} {{json .HostConfig}}' d1
echo hello | docker start -ai d1
docker inspect --format '{{.State.ExitCode}} {{.State.Status}}' d1
head -c 3000000 /dev/zero | docker run --rm -i $NONE busybox wc -c
docker run --rm $NONE busybox sh -c 'head -c 3000000 /dev/zero' | sha256sum
docker run --rm $NONE busybox sh -c 'echo out; echo err >&2; exit 3' 2>&1 | sort
docker run --rm -t $NONE busybox sh -c 'echo on a terminal; test -t 1'
docker run --rm $NONE busybox nosuch 2>&1 | grep -v 'context canceled'
docker run --rm --pull=never $NONE nosuch:image
docker run -d --init --name d2 $NONE busybox sh -c 'for i in 1 2 3; do echo line $i; done; exec sleep 1d'
until [ $(docker logs d2 | wc -l) = 3 ]; do :; done
docker logs d2
exec 3< <(docker logs -f d2); p=$!; for i in 1 2 3; do read -ru 3 line; echo $line; done; kill $p; exec 3<&-
echo typed | docker exec -i d2 cat
docker exec d2 sh -c 'echo o; echo e >&2; exit 7' 2>&1 | sort
docker exec -d d2 touch /tmp/x
until docker exec d2 test -e /tmp/x; do :; done
docker exec -u 65534 -w /tmp -e A=b d2 sh -c 'id -u; pwd; echo $A'
docker exec d2 nosuch
docker exec d1 true
docker top d2 -eo pid,comm | sed 's/^[0-9 ]*//'
(docker stats --format '{{.Name}}' d2 || true) | grep -o -m 2 d2
docker exec -it d2 true </dev/null
curl -sI --unix-socket $SOCKET http://d/containers/d2/archive?path=/etc/hosts | grep -ci '200 OK\|^x-docker'
curl -s -X POST --unix-socket $SOCKET http://d/v1.41/containers/d2/checkpoints -d '{"CheckpointID":"c"}'
curl -s -X POST --unix-socket $SOCKET http://d/v1.41/containers/d2/nosuch -d x
curl -s -X OPTIONS --unix-socket $SOCKET http://d/v1.41/containers/json
docker cp d2:/tmp/x - | tar t
tar c -C DATA small | docker cp - d2:/tmp
docker exec d2 cat /tmp/small
docker cp d2:/nosuch -
exec 3< <(docker events --since $BEGUN --filter event=rename --format {{.Action}}); p=$!; docker rename d2 d3
read -t 60 -ru 3 x; echo $x; kill $p; exec 3<&-
docker pause d3
docker exec d3 true
docker unpause d3
docker update --restart=no d3
timeout 1 docker attach --no-stdin d3
(sleep 1; docker kill d3 >/dev/null) & docker wait d3; wait
docker restart -t 0 d3
docker kill d3
docker kill d3
docker export d1 | tar t | sort | sha256sum
docker commit -m text -c 'CMD ["echo", "made"]' d1 made:one
docker run --rm $NONE made:one
docker tag made:one made:two
docker save made:one made:two -o DATA/saved && tar tf DATA/saved | wc -l
docker rmi made:one made:two >/dev/null; docker load -q -i DATA/saved
docker image inspect --format '{{json .Config.Cmd}} {{.Os}}' made:one
docker rmi -f made:one made:two | grep -c Untagged
docker build --no-cache -t made:four -f DATA/Dockerfile DATA | grep -v -- '^ ---> \|^Success'
printf 'NOSUCH\n' | docker build -
docker image rm made:four >/dev/null; docker image prune -f | grep -c Total
DOCKER_BUILDKIT=1 docker build -q -t made:six -f DATA/Dockerfile DATA
docker image rm made:six | grep -c Untagged
docker pull 127.0.0.1:1/nosuch
docker push 127.0.0.1:1/nosuch
docker volume create v1
docker run --rm $NONE -v v1:/v -v DATA:/d:ro busybox sh -c 'cp /d/small /v; cat /v/small'
docker volume rm v1
docker volume rm v1
docker network create --subnet 10.77.0.0/24 n1
docker run --rm $NONE --net n1 --ip 10.77.0.9 busybox hostname -i
docker network connect n1 d1
docker network disconnect n1 d1
docker network rm n1
docker inspect nosuch
docker logs nosuch
docker start nosuch
docker rm d1 d3
docker container prune -f | grep -c Total
docker events --since $BEGUN --until $(date +%s.%N) --filter type=container --filter label=a=b | wc -l
docker ps -aq --filter name=d1
""".strip().splitlines()

#: Calls with the Python SDK, which behaves differently: no upgrade, long polls, its own streams.
SDK: Final = r"""
import io, sys, docker
client = docker.DockerClient(base_url=sys.argv[1], timeout=60)
none = {"environment": {"WEAVE_CIDR": "none"}}
print(client.ping(), client.version()["ApiVersion"], client.info()["Driver"])
print(client.containers.run("busybox", "echo hi", remove=True, **none))
made = client.containers.create("busybox", "cat", stdin_open=True, name="sdk", **none)
stream = made.attach_socket(params={"stdin": 1, "stdout": 1, "stream": 1})
made.start()
stream._sock.sendall(b"typed\n")
print(stream.read(8), stream.read(6))
print(made.exec_run("echo in"))
print([bytes for bytes in made.exec_run("echo streamed", stream=True).output])
code, halves = made.exec_run("sh -c 'echo o; echo e >&2'", demux=True)
print(code, halves)
print([chunk for chunk in made.logs(stream=True, follow=False)])
print(made.top(ps_args="-eo pid,comm")["Titles"])
print(len(next(made.stats(stream=True, decode=True))["name"]))
bytes, facts = made.get_archive("/etc/hostname")
print(facts["name"], len(b"".join(bytes)) > 0)
print(made.put_archive("/tmp", b"".join(made.get_archive("/etc/hosts")[0])))
made.kill()
print(made.wait()["StatusCode"])
made.remove()
recipe = io.BytesIO(b"FROM busybox\nCMD echo built\n")
image, log = client.images.build(fileobj=recipe, tag="sdk:one", rm=True)
print(sum(map(len, image.save())) > 1000, [line.get("stream", "").strip()[:4] for line in log][:2])
client.images.remove("sdk:one")
for wrong in (lambda: client.containers.get("nosuch"), lambda: client.images.get("nosuch")):
    try:
        wrong()
    except docker.errors.NotFound as problem:
        print(problem.response.status_code, problem.explanation, sorted(problem.response.headers))
"""
