"""The requests that `weave status` sends to Docker."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost

#: urllib3 logs each request.
_STATUS = "import logging; logging.basicConfig(level='DEBUG'); from weave_cli.__main__ import main; main()"


def test_status_does_not_list_all_containers(launched_host: LabHost) -> None:
    log = launched_host.run(f'python -c "{_STATUS}" status 2>&1')
    assert "/containers/weave/json" in log
    assert not [line for line in log.splitlines() if "/containers/json" in line and "filters" not in line]
