"""Doctor names containers whose own settings cut them off from those on another host."""

from tests.advice import decided
from tests.lab.doctor.diagnosis import diagnose
from tests.lab.helpers.checks import until
from tests.lab.helpers.lookups import wait_for_answer
from tests.lab.helpers.operations import list_problems, start
from tests.lab.networks.hubs import AS_HUB, AS_SPOKE, EDGE, create_edge, find_member

_RUN = "docker run -d --init"


def test_own_name_server_and_short_name(joined_pair):
    near, far = joined_pair
    store = start(far, "store", "--net=shop")
    options = "--net=shop --dns $HOST2 -e DB_HOST=store"
    start(near, "fixed", "--net=shop $(weave dns-args) -e DB_HOST=store")
    start(near, "app", options)
    near.run("docker network create private")
    start(near, "local", "--net=private --network-alias store")
    start(near, "content", f"{options} --net=private")
    near.run("echo 192.0.2.7 store store.weave.local >/tmp/own-hosts && touch /tmp/empty-hosts")
    start(near, "mounted", f"{options} -e URL=http://store.weave.local -v /tmp/own-hosts:/etc/hosts")
    start(near, "covered", f"{options} --add-host store:192.0.2.7 -v /tmp/empty-hosts:/etc/hosts")
    start(near, "edited", options)
    near.run("docker exec edited sh -c 'echo 192.0.2.7 store >>/etc/hosts'")
    start(near, "linked", f"{options} --link fixed:store")
    wait_for_answer(near, "fixed", "store", store)
    assert sorted(list_problems(near, "dns")) == [
        f"dns.containers: container {name} refers to store, but does not use weaveDNS"
        for name in ("app", "covered")
    ]
    near.run("rm /tmp/own-hosts /tmp/empty-hosts")


def test_hub_that_was_recreated_without_its_option(joined_pair):
    near, far = joined_pair
    create_edge(joined_pair)
    far.run(f"{_RUN} --name site {AS_SPOKE} busybox sh -c 'echo hello >/index.html; exec httpd -f'")
    (site,) = find_member(far, "site").addresses
    relay = f"-p 80:80 busybox nc -llp 80 -e nc {site} 80"
    request = "curl -sS -m 3 127.0.0.1"
    near.run(f"{_RUN} --name front {AS_HUB} {relay}")
    # The steps of Portainer's editor.
    near.run(
        "docker stop front && docker rename front front-old"
        f" && {_RUN} --name front {AS_SPOKE} --network-alias proxy {relay} && docker rm front-old"
    )
    assert near.sh(request).status != 0
    (finding,) = (row for row in diagnose(near) if row["code"] == "containers.no-hub")
    assert finding["verdict"] == "warning" and "container front" in finding["seen"]
    near.run(decided(finding["mend"]))
    until(lambda: near.run(request) == "hello", 30, "the hub reaches the site")
    near.run("docker restart front")
    until(lambda: near.run(request) == "hello", 30, "it is still a hub")
    assert "containers.no-hub" not in [row["code"] for row in diagnose(near)]
    near.run("docker rm -f front")
    far.run(f"docker rm -f site && weave network rm {EDGE}")
