"""The advice to reset a host and launch it again. No I/O.

`weave reset` removes the list of `--only-networks`, and a token does not contain it. So all such advice is
built here, and repeats the list. In each function, `listed` is empty for a host without the option.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from weave_cli.base.escaping import quote_argument
from weave_cli.net.only_networks import format_option

#: Comes before any advice to reset this host.
RESET_COST: Final = "A reset deletes this host's weave networks, addresses, options and secret."
#: For another host, whose list is unknown here.
TAKE_BACK: Final = (
    "A reset deletes a host's weave networks, addresses, options and secret. To take a host back,"
    " run 'weave reset' there and invite it again, with its --only-networks if it had any."
)


def advise_on_joining(listed: Sequence[str]) -> str:
    """Return the steps with which this host joins with a new token, as a clause that follows "run"."""
    command = _format_launch(listed, "--join TOKEN")
    return f"'weave reset' here, then '{command}' with a token from 'weave invite' on a member"


def advise_on_token(listed: Sequence[str]) -> str:
    """Return the steps for a user who already has a token, as a clause that follows "run"."""
    return f"'weave reset', then '{_format_launch(listed, '--join TOKEN')}'"


def advise_on_launching(listed: Sequence[str]) -> str:
    """Return the steps with which this host starts over, as a clause that follows "run"."""
    return f"'weave reset', then '{_format_launch(listed)}' with --encrypt or --join, and your other options"


def advise_on_reinstalled_inviter(address: str) -> str:
    """Return the steps for a member whose token comes from a server that has started a mesh of its own."""
    return (
        "If the token is from a server that was reinstalled, keep this host as it is. Revoking the old server"
        " also locks out its backups. To replace it, run 'weave revoke OLDNAME' here ('weave status members'"
        " shows the name), 'weave reset' there, and then"
        f" 'weave invite --dial {quote_argument(address)}' here."
    )


def describe_revocation(listed: Sequence[str]) -> str:
    return f"this host is no longer a member. {RESET_COST} To join again, run {advise_on_joining(listed)}"


def describe_removal(listed: Sequence[str]) -> str:
    """Return the warning of a reset that removes a list."""
    option = format_option(listed)
    return (
        f"WARNING: this reset removes {option}.\n"
        f"To keep this host limited, add it to the next launch, as in: weave launch --join TOKEN {option}"
    )


def _format_launch(listed: Sequence[str], *arguments: str) -> str:
    limit = [format_option(listed)] if listed else []
    return " ".join(["weave launch", *arguments, *limit])
