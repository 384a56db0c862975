"""Run functions in another network namespace.

Each call uses a new thread, which enters the namespace and exits there, so other threads are unaffected.
pyroute2 is not used: its namespaces need a name and a child process, and `weave ps` would have to import it.
"""

from __future__ import annotations

import ctypes
import errno
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, TypeVar

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.processes import PROC
from weave_cli.host.netlink.links import Interface, dump_interfaces
from weave_cli.host.netlink.threads import call_in_thread
from weave_cli.net.addresses import Cidr

T = TypeVar("T")

_CLONE_NEWNET: Final = 0x40000000


def read_interfaces(pid: int | None = None) -> Sequence[Interface]:
    """Return the devices in a process's namespace, or in ours, ordered by index.

    Raises ProcessLookupError if the process has exited, and HostError if not root.
    """
    return dump_interfaces() if pid is None else call_in_namespace(pid, dump_interfaces)


def read_guest_addresses(pid: int) -> list[Cidr]:
    """Return all weave addresses of the process's container, IPv4 first. Raises like `read_interfaces`."""
    guests = [interface for interface in read_interfaces(pid) if interface.is_guest]
    return [
        *(cidr for interface in guests for cidr in interface.addresses),
        *(cidr for interface in guests for cidr in interface.addresses6),
    ]


def is_in_our_namespace(pid: int) -> bool:
    """Whether the process shares our namespace. Raises ProcessLookupError if it has exited."""
    _check_reachable(_path_of(pid))
    return os.path.samestat(os.stat(_path_of(pid)), os.stat("/proc/thread-self/ns/net"))


def shares_namespace(pid: int, other: int) -> bool:
    """Whether both processes are running, and in the same namespace."""
    try:
        return os.path.samefile(_path_of(pid), _path_of(other))
    except OSError:
        return False


def call_in_namespace(pid: int, function: Callable[[], T], proc: Path = PROC) -> T:
    """Run a function in a process's namespace, and pass on its result or exception.

    Interrupts are deferred until it returns, so that the caller knows what to undo. Raises ProcessLookupError
    if the process has exited, and HostError if not root.
    """
    path = _path_of(pid, proc)
    _check_reachable(path)
    return _enter_and_call(lambda: _enter(path), function, name=f"namespace of {pid}")


def call_in_new_namespace(function: Callable[[], T]) -> T:
    """Run a function in a new namespace, which is removed afterwards."""
    return _enter_and_call(_enter_new, function, name="new namespace")


@contextmanager
def open_new_namespace() -> Iterator[int]:
    """Yield a descriptor of a new namespace. The kernel removes it when the last reference is closed."""
    descriptor = call_in_new_namespace(
        lambda: os.open("/proc/thread-self/ns/net", os.O_RDONLY | os.O_CLOEXEC)
    )
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def call_in_namespace_fd(namespace: int, function: Callable[[], T]) -> T:
    """Run a function in the namespace of an open descriptor."""
    return _enter_and_call(lambda: _enter(f"/proc/self/fd/{namespace}"), function, name="opened namespace")


def _enter_and_call(enter: Callable[[], None], function: Callable[[], T], *, name: str) -> T:
    def run() -> T:
        enter()
        return function()

    return call_in_thread(run, name=name)


def _enter(namespace: str) -> None:
    try:
        descriptor = os.open(namespace, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError as error:
        raise ProcessLookupError(f"{namespace}: the process has exited") from error
    try:
        if ctypes.CDLL(None, use_errno=True).setns(descriptor, _CLONE_NEWNET) != 0:
            raise _needs_root(f"enter {namespace}", ctypes.get_errno())
    finally:
        os.close(descriptor)


def _enter_new() -> None:
    if ctypes.CDLL(None, use_errno=True).unshare(_CLONE_NEWNET) != 0:
        raise _needs_root("create a network namespace", ctypes.get_errno())


def _needs_root(action: str, number: int) -> HostError:
    message = f"cannot {action}: {os.strerror(number)}"
    return HostError(message, hint="weave must be run as root.", code=Code.NOT_ROOT)


def _path_of(pid: int, proc: Path = PROC) -> str:
    return f"{proc}/{pid}/ns/net"


def _check_reachable(namespace: str) -> None:
    try:
        os.stat(namespace)
    except FileNotFoundError as error:
        raise ProcessLookupError(f"{namespace}: the process has exited") from error
    except PermissionError as error:
        raise _needs_root(f"access {namespace}", error.errno or errno.EACCES) from error
