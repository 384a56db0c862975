"""`weave status config`: the stored configuration, without secrets."""

from __future__ import annotations

from typing import Any

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.password_file import split_passwords
from weave_cli.cli.framework.session import root_session
from weave_cli.cli.output.result import Output
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.deploy.config.lost_options import find_config
from weave_cli.deploy.config.values import NAMES, format_values, redact_values
from weave_cli.deploy.start_advice import FIRST_LAUNCH
from weave_cli.engine.connection.client import open_docker


def emit_config(output: Output) -> None:
    config = _read()
    has_old_password = split_passwords(config.password or b"")[1] is not None
    encryption = "member" if config.is_member else "password" if config.password else "none"
    rows = {
        "Encryption": [
            f"{encryption} (an old password is also accepted)" if has_old_password else encryption
        ],
        "Peers": list(config.peers) or ["none"],
    }
    daemons: list[dict[str, Any]] = []
    for section in NAMES:
        if section in config.daemons or section in config.disabled:
            values = config.values(section)
            is_enabled = config.should_run(section)
            daemons.append({"name": section, "enabled": is_enabled, "options": redact_values(values)})
            shown = format_values(values)
            if not is_enabled:
                shown = ["off", *shown]
            rows[section.capitalize()] = shown or ["defaults"]
    for label, lines in rows.items():
        for index, line in enumerate(lines):
            output.show(f"{'' if index else f'{label}:':>16} {line}")
    data = {"encryption": encryption, "oldPassword": has_old_password, "peers": config.peers}
    output.emit("Config", {**data, "daemons": daemons})


def _read() -> HostConfig:
    with root_session() as (settings, _):
        try:
            config = find_config(open_docker(settings), settings)
        except DockerError:  # only a migration needs Docker
            if (stored := read_config()) is None:
                raise
            config = stored
    if config == HostConfig():
        raise HostError("this host has no stored configuration", hint=FIRST_LAUNCH, code=Code.ROUTER_ABSENT)
    return config
