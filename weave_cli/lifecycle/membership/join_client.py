"""Presents a token to the host that issued it (docs/protocol/members.md#joining)."""

from __future__ import annotations

import ipaddress
import os
import socket
import time
from contextlib import ExitStack, closing, suppress
from hashlib import sha256
from typing import Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.control_socket import RUN_DIRECTORY
from weave_cli.base.directories import make_directory
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import WeaveError, describe_error
from weave_cli.base.fixes import Message
from weave_cli.base.host_files import on_host
from weave_cli.base.host_port import host_of, parse_host_port
from weave_cli.base.secret_files import read_secret_file, write_secret_file
from weave_cli.deploy.config.stored_limit import read_only_networks
from weave_cli.diagnosis.advice import describe_skew
from weave_cli.diagnosis.decisions import advise_on_clock
from weave_cli.lifecycle.membership.join import advise_on_open_ports
from weave_cli.lifecycle.membership.join_listener import JoinListener
from weave_cli.net.host_keys import SEED_SIZE, HostKey
from weave_cli.net.join_advice import RESET_COST, advise_on_token
from weave_cli.net.join_messages import (
    BUSY,
    MAX_JOIN_RESPONSE,
    JoinRequest,
    Refusal,
    frame_join_message,
    open_response,
    seal_request,
)
from weave_cli.net.join_token import JOIN_HEADER, Dial, Token

_CONNECT_TIMEOUT_S: Final = 3.0
_RESPONSE_TIMEOUT_S: Final = 15.0
#: How long to keep asking an inviter that many hosts are asking at once.
_BUSY_S: Final = 30.0
#: How long to wait for an inviter that dials this host.
_DIAL_WAIT_S: Final = 60.0
#: The wait if the token has expired by this host's clock, which may be the wrong one.
_EXPIRED_WAIT_S: Final = 10.0
#: Gives a host the same key when it repeats a join that failed, so that it needs no second invitation.
_SEED_FILE: Final = f"{RUN_DIRECTORY}/join.json"

_ASK_AGAIN: Final = "run 'weave invite' on a member for a new one"
_BEHIND_NAT: Final = (
    "The token has only private addresses. If the inviter is behind NAT, run 'weave invite --address' there"
    " with its public address."
)
_USE_DIAL: Final = (
    "If the inviter cannot accept connections, run 'weave invite --dial' there with this host's address."
)
_REFUSALS: Final = {
    Refusal.EXPIRED: (f"the token has expired; {_ASK_AGAIN}", Code.TOKEN_EXPIRED),
    Refusal.USED: (f"the token has already been used; {_ASK_AGAIN}", Code.TOKEN_USED),
    Refusal.UNKNOWN: (f"the token's invitation was removed; {_ASK_AGAIN}", Code.TOKEN_WITHDRAWN),
    Refusal.REVOKED: (f"the host that issued the token was revoked; {_ASK_AGAIN}", Code.TOKEN_WITHDRAWN),
}


class JoinClient:
    """The client that redeems a join token at the inviting host.

    `address` is where the inviter has responded, or the IP address from which it has dialled this host.
    `peer_name` is its name, or empty.
    """

    def __init__(self, token: Token, nickname: str, source: str | None, key_seed: bytes = b"") -> None:
        """Prepare to contact the host that issued the token.

        `source` is the local address to connect from or listen on. `key_seed` is the seed of this host's key,
        if it is a member.
        """
        self._token = token
        self._nickname = nickname
        self._source = source
        self.address = ""
        self.peer_name = ""
        path = on_host(_SEED_FILE)
        self._seed = read_secret_file(path, "seed").get("seed") or os.urandom(SEED_SIZE).hex()
        self.key = HostKey(key_seed or sha256(self._seed.encode() + token.secret).digest())

    def read_options(self) -> dict[str, Any]:
        """Check the token without using it, and return the options that all hosts share."""
        response = self._ask(redeem=False)
        self.peer_name = response.get("peer", "")
        return dict(response["options"])

    def redeem(self) -> dict[str, Any]:
        """Use the token; returns `password`, `secret` and `records`."""
        make_directory(on_host(RUN_DIRECTORY), mode=0o755)
        write_secret_file(on_host(_SEED_FILE), {"seed": self._seed})
        return self._ask(redeem=True)

    def locate(self) -> str:
        """Return the address at which the inviter responds, even if the token is no longer valid."""
        try:
            self._ask(redeem=False)
        except WeaveError:
            if not self.address:
                raise
        return self.address

    def finish(self) -> None:
        """Call this when the host has joined."""
        write_secret_file(on_host(_SEED_FILE), {})

    def _ask(self, *, redeem: bool) -> dict[str, Any]:
        token = self._token
        request = JoinRequest(
            secret=token.secret.hex(),
            key=self.key.public,
            nickname=self._nickname[:100],
            clock=max(0, int(time.time())),
            expires=token.expires,
            redeem=redeem,
        )
        sealed = seal_request(request, token.inviter)
        response = self._accept_inviter(sealed, token.dial) if token.dial else self._find_inviter(sealed)
        if (refusal := response.get("refusal")) == Refusal.CLOCK:
            skew = describe_skew(request.clock - response["clock"])
            hint: str = Message("To correct it:", advise_on_clock("On the host whose clock is wrong"))
            raise WeaveError(f"this host's clock is {skew} the inviter's", hint=hint, code=Code.CLOCK_SKEW)
        if refusal == Refusal.NOT_MEMBER:
            hint = f"{RESET_COST} To join with this token, first run {advise_on_token(read_only_networks())}."
            raise WeaveError("this host is no longer a member", hint=hint, code=Code.OTHER_NETWORK)
        if refusal is not None:
            message, code = _REFUSALS.get(refusal, _REFUSALS[Refusal.UNKNOWN])
            raise WeaveError(message, code=code)
        return response

    def _accept_inviter(self, request: bytes, dial: Dial) -> dict[str, Any]:
        """Send the request to each host that dials this one until the inviter responds."""
        token = self._token
        limit_s = min(_DIAL_WAIT_S, max(_EXPIRED_WAIT_S, token.expires - time.time()))
        remark = ""
        with closing(JoinListener(self._source, dial.port, request)) as listener:
            for ip, sealed in listener.read_responses(limit_s):
                if (response := open_response(sealed, request, token.inviter, self.key)) is not None:
                    self.address = ip
                    return response
                problem = (
                    "is busy, or cannot write to its disk" if sealed == BUSY else "did not issue the token"
                )
                remark = f"; the host at {ip} connected, but {problem}"
        if token.expires <= time.time():
            message, code = _REFUSALS[Refusal.EXPIRED]
            raise WeaveError(message, code=code)
        raise WeaveError(
            f"the inviter did not reach this host at {dial.address} within {limit_s:.0f} s{remark}",
            hint=f"{advise_on_open_ports(dial.port)}\n"
            "If 'weave invite ls' on the inviter does not list that address, the token was used or removed.",
            code=Code.INVITER_UNREACHABLE,
        )

    def _find_inviter(self, request: bytes) -> dict[str, Any]:
        """Send the request to each address in the token until the inviter responds.

        Another host may have one of these addresses on this host's network.
        """
        failures = []
        other_host = ""
        for address in (self.address,) if self.address else self._token.addresses:
            try:
                sealed = self._exchange_when_free(address, request)
            except (OSError, UnicodeError) as error:
                reason = getattr(error, "strerror", None) or describe_error(error)
                failures.append(f"{address} ({reason.lower()})")
                continue
            if (response := open_response(sealed, request, self._token.inviter, self.key)) is not None:
                self.address = address
                return response
            other_host = address
        if other_host:
            message = f"the host at {other_host} did not issue the token, or was reset since; {_ASK_AGAIN}"
            raise WeaveError(message, code=Code.TOKEN_WITHDRAWN)
        is_private = all(map(_is_private, self._token.addresses))
        raise WeaveError(
            f"cannot reach the inviter at {', '.join(failures)}; is weave running, and its port open?",
            hint=f"{_BEHIND_NAT}\n{_USE_DIAL}" if is_private else _USE_DIAL,
            code=Code.INVITER_UNREACHABLE,
        )

    def _exchange_when_free(self, address: str, request: bytes) -> bytes:
        deadline = read_steady() + _BUSY_S
        while (response := self._exchange(address, request)) == BUSY:
            if read_steady() > deadline:
                raise TimeoutError("it is busy, or cannot write to its disk")
            time.sleep(0.5 + os.urandom(1)[0] / 256)
        return response

    def _exchange(self, address: str, request: bytes) -> bytes:
        """Return the response; empty if the other end is not the router of an encrypted mesh."""
        source = None if self._source in (None, "0.0.0.0", "::") else (self._source or "", 0)
        with ExitStack() as stack, suppress(ConnectionResetError, EOFError):
            connection = socket.create_connection(parse_host_port(address), _CONNECT_TIMEOUT_S, source)
            stack.enter_context(connection)
            connection.sendall(JOIN_HEADER + frame_join_message(request))
            deadline = read_steady() + _RESPONSE_TIMEOUT_S
            # A router sends its protocol header before it has read ours.
            size = int.from_bytes(_receive(connection, len(JOIN_HEADER) + 4, deadline)[-4:], "big")
            if size <= MAX_JOIN_RESPONSE:
                return _receive(connection, size, deadline)
        return b""


def _is_private(address: str) -> bool:
    try:
        return not ipaddress.ip_address(host_of(address)).is_global
    except ValueError:  # a name
        return False


def _receive(connection: socket.socket, size: int, deadline: float) -> bytes:
    data = bytearray()
    while len(data) < size:
        connection.settimeout(max(0.001, deadline - read_steady()))
        if not (chunk := connection.recv(size - len(data))):
            raise EOFError
        data += chunk
    return bytes(data)
