"""All durations use the steady clock of weave_cli/base/clock.py, which counts a suspend and is never set."""

import re
from pathlib import Path

import pytest

import weave_cli

_ROOT = Path(weave_cli.__file__).parent

#: A way to get another clock -> the files that may use it, and why.
_OTHER_CLOCKS = {
    r"\b(time\.|import .*)(monotonic|perf_counter|CLOCK_MONOTONIC)": {
        "base/clock.py": "the steady clock",
        "host/system/systemd.py": "systemd reports times of CLOCK_MONOTONIC",
    },
    r"\basyncio\.(run|Runner|new_event_loop)\(": {"daemon/event_loop.py": "the loop with the steady clock"},
    r"\btime\.time(_ns)?\b|from time import|\bdatetime\.(utc)?now\b": {
        "base/clock.py": "the conversion to Unix time",
        "deploy/image/installation.py": "compared with the times of files",
        "deploy/systemd/services.py": "compared with the start times from Docker and systemd",
        "engine/event_log.py": "sent",
        "engine/gateway_network.py": "compared with Docker's times",
        "engine/restarts/reconnection.py": "compared with Docker's times",
        "router_api/health_file.py": "compared with the time of a file",
        "host/system/systemd.py": "converts systemd's times",
        "lifecycle/checks/dockerd_config.py": "compared with the time of a file",
        "lifecycle/membership/join_client.py": "sent",
        "lifecycle/reset.py": "compared with Docker's times",
        "plugin/hosts_files.py": "compared with the times of files",
        "plugin/failed_starts/failure_times.py": "compared with Docker's times",
        "router/datapath/sleeve/tap_ports.py": "shown",
        "router/http/discovery_api.py": "sent",
    },
}


@pytest.mark.parametrize("pattern", _OTHER_CLOCKS, ids=("monotonic", "event-loop", "unix"))
def test_other_clocks_are_used_only_where_needed(pattern):
    users = {path for path in _ROOT.rglob("*.py") if re.search(pattern, path.read_text())}
    assert {str(path.relative_to(_ROOT)) for path in users} == set(_OTHER_CLOCKS[pattern])
