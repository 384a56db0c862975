"""Doctor names a Compose service with data that also runs on another host, and nothing else."""

from unittest.mock import Mock

import pytest

from weave_cli.cli.doctor.checks import second_copies
from weave_cli.diagnosis.findings import Verdict
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, format_record

_VOLUME = {"Type": "volume", "Source": "/var/lib/docker/volumes/data", "RW": True}
_NO_PLUGIN = 'Post "http://%2Frun%2Fdocker%2Fplugins%2Fweave.sock/IpamDriver.RequestAddress": EOF'


@pytest.fixture
def check(mocker):
    def run(
        *,
        status="running",
        policy="always",
        error="",
        mount=_VOLUME,
        origin="far",
        project="shop",
        network="key:shop",
        names=("db",),
        joined="shop",
        shared="shop",
    ):
        details = {
            "Name": "/shop-db-1",
            "Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"},
            "State": {"Status": status, "Running": status == "running", "Error": error},
            "HostConfig": {"RestartPolicy": {"Name": policy}},
            "Mounts": [mount],
            "NetworkSettings": {"Networks": {joined: {}}},
        }
        mocker.patch.object(second_copies, "map_shared_network_ids", return_value={shared: "key:shop"})
        mocker.patch.object(second_copies, "list_container_rows", return_value=[details])
        mocker.patch.object(second_copies, "inspect_rows", return_value=Mock(details=[details]))
        endpoint = EndpointRecord(network, "shop", (1,), names)
        record = ContainerRecord("b" * 64, "copy", "db", endpoints=(endpoint,), project=project)
        peers = [{"Name": "near", "NickName": "host1"}, {"Name": "far", "NickName": "host2"}]
        report = {
            "Router": {"Name": "near", "Peers": peers},
            "DNS": {"Containers": [{**format_record(record), "Origin": origin}]},
        }
        return list(second_copies.check_second_copies(Mock(report=report)))

    return run


@pytest.mark.parametrize(
    "case",
    [
        {"policy": "no"},
        {"status": "exited"},
        {"status": "exited", "policy": "unless-stopped", "error": _NO_PLUGIN},
        {"mount": {"Type": "bind", "Source": "/var", "RW": True}},
        {"mount": {"Type": "bind", "Source": "/root/hidden/data", "RW": True}},
    ],
    ids=str,
)
def test_a_second_copy_is_a_note_without_a_command(check, case):
    (finding,) = check(**case)
    assert finding.verdict is Verdict.NOTE
    assert finding.message.endswith("(shop-db-1), and also runs on host2")
    assert not finding.fix.commands


@pytest.mark.parametrize(
    "case",
    [
        {"status": "exited", "policy": "unless-stopped"},
        {"status": "exited", "policy": "no", "error": _NO_PLUGIN},
        {"status": "created"},
        {"mount": {**_VOLUME, "RW": False}},
        {"mount": {"Type": "tmpfs", "Source": "", "RW": True}},
        {"mount": {"Type": "bind", "Source": "/dev/null", "RW": True}},
        {"mount": {"Type": "bind", "Source": "/", "RW": True}},  # as for a monitoring tool
        {"joined": "shop_default", "shared": "edge"},  # a separate installation
        {"origin": "near"},
        {"origin": "absent"},
        {"project": "blog"},
        {"network": "key:other"},
        {"names": ("shop-db-run-1f",)},
    ],
    ids=str,
)
def test_other_containers_are_not_noted(check, case):
    assert check(**case) == []


def test_a_copy_on_a_bridge_is_a_warning(check):
    (finding,) = check(joined="shop_default")
    assert finding.verdict is Verdict.WARNING
    assert not finding.fix.commands
