"""Merged into `lookup`."""

from typing import Any

from weave_cli.base.settings import Settings
from weave_cli.engine.lookup import _get
from weave_cli.engine.lookup import find_managed as find_managed
from weave_cli.engine.lookup import find_our_container as find_our_container
from weave_cli.engine.lookup import find_running as find_running
from weave_cli.engine.lookup import get_running as get_running
from weave_cli.engine.lookup import has_image as has_image
from weave_cli.engine.lookup import list_running as list_running


def list_rows(settings: Settings, path: str) -> list[dict[str, Any]]:
    return list(_get(settings, path, f"read {path}"))
