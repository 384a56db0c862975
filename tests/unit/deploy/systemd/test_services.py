from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.deploy.systemd import services


def test_unremovable_state_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    state = tmp_path / "state"
    monkeypatch.setattr(services, "SERVICE_STATE", str(state))
    services.uninstall()  # succeeds without state
    state.write_text("not to be removed as a directory")
    with pytest.raises(HostError, match=str(state)) as caught:
        services.uninstall()
    assert "password" in (caught.value.hint or "")
