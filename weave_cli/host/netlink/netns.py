"""Runs functions in the network namespace of a process.

Each call uses a new thread, which enters the namespace and ends there, so other threads never change theirs.
"""

from __future__ import annotations

import ctypes
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final, TypeVar

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.netlink.interfaces import Interface, dump_interfaces
from weave_cli.net.addresses import Cidr

T = TypeVar("T")

_CLONE_NEWNET: Final = 0x40000000


def read_interfaces(pid: int | None = None) -> Sequence[Interface]:
    """Devices in the namespace of a process, or in ours, by index.

    Raises ProcessLookupError if the process has ended, and HostError without root.
    """
    return dump_interfaces() if pid is None else call_in_namespace(pid, dump_interfaces)


def read_guest_addresses(pid: int) -> list[Cidr]:
    """All weave addresses of the process's container, IPv4 first; raises the same as read_interfaces."""
    guests = [one for one in read_interfaces(pid) if one.is_guest]
    return [
        *(cidr for one in guests for cidr in one.addresses),
        *(cidr for one in guests for cidr in one.addresses6),
    ]


def is_in_our_namespace(pid: int) -> bool:
    """Whether the process shares our namespace; raises ProcessLookupError if it has ended."""
    _check_reachable(_path_of(pid))
    return os.path.samestat(os.stat(_path_of(pid)), os.stat("/proc/thread-self/ns/net"))


def call_in_namespace(pid: int, function: Callable[[], T]) -> T:
    """Run a function in the namespace of a process, and return or raise what it does.

    Interrupts wait until it is done, so that the caller knows what to undo. Raises ProcessLookupError if the
    process has ended, and HostError without root.
    """
    _check_reachable(_path_of(pid))
    return _call_in_thread(lambda: _enter(_path_of(pid)), function, name=f"namespace of {pid}")


def call_in_new_namespace(function: Callable[[], T]) -> T:
    """Run a function in a new namespace, which is removed afterwards."""
    return _call_in_thread(_leave_for_new, function, name="new namespace")


@contextmanager
def open_new_namespace() -> Iterator[int]:
    """A descriptor of a new namespace, which the kernel removes when nobody has it open."""
    opened = call_in_new_namespace(lambda: os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC))
    try:
        yield opened
    finally:
        os.close(opened)


def call_in_opened(namespace: int, function: Callable[[], T]) -> T:
    """Run a function in the namespace of an open descriptor."""
    return _call_in_thread(lambda: _enter(f"/proc/self/fd/{namespace}"), function, name="opened namespace")


def _call_in_thread(move: Callable[[], None], function: Callable[[], T], *, name: str) -> T:
    answers: list[T] = []
    problems: list[BaseException] = []

    def run() -> None:
        try:
            move()
            answers.append(function())
        except BaseException as error:
            problems.append(error)

    thread = threading.Thread(target=run, name=name)
    thread.start()
    try:
        thread.join()
    except BaseException:
        thread.join()
        raise
    if problems:
        raise problems[0]
    return answers[0]


def _enter(namespace: str) -> None:
    try:
        opened = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise ProcessLookupError(f"{namespace}: the process has ended") from error
    try:
        if ctypes.CDLL(None, use_errno=True).setns(opened, _CLONE_NEWNET) != 0:
            reason = os.strerror(ctypes.get_errno())
            raise HostError(
                f"cannot enter {namespace}: {reason}", hint="weave must be run as root.", code=Code.NOT_ROOT
            )
    finally:
        os.close(opened)


def _leave_for_new() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) != 0:
        reason = os.strerror(ctypes.get_errno())
        raise HostError(
            f"cannot make a network namespace: {reason}",
            hint="weave must be run as root.",
            code=Code.NOT_ROOT,
        )


def _path_of(pid: int) -> str:
    return f"/proc/{pid}/ns/net"


def _check_reachable(namespace: str) -> None:
    try:
        os.stat(namespace)
    except FileNotFoundError as error:
        raise ProcessLookupError(f"{namespace}: the process has ended") from error
    except PermissionError as error:
        raise HostError(
            f"cannot look into {namespace}: {error.strerror}",
            hint="weave must be run as root.",
            code=Code.NOT_ROOT,
        ) from error
