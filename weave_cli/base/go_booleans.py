"""The words that Go's strconv.ParseBool accepts, and therefore Docker, Traefik and Weave Net."""

from typing import Final

TRUE_VALUES: Final = frozenset({"1", "t", "T", "TRUE", "true", "True"})
FALSE_VALUES: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})
