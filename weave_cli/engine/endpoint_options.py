"""Merged into `facts`."""

from weave_cli.engine.facts import INTERFACE_NAME_OPTION as INTERFACE_NAME_OPTION
from weave_cli.engine.facts import MAC_OPTION as MAC_OPTION
