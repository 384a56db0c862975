"""Call host services over the system D-Bus."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.errors import describe_error
from weave_cli.base.host_files import on_host

if TYPE_CHECKING:
    from jeepney.io.blocking import DBusConnection

_SOCKET: Final = "run/dbus/system_bus_socket"
_BUS: Final = "org.freedesktop.DBus"
_TIMEOUT_S: Final = 10.0


class BusError(Exception):
    """The service rejected a call or did not respond."""


class BusObject:
    """An object of a running service."""

    def __init__(self, connection: DBusConnection, service: str, path: str) -> None:
        self._connection = connection
        self._service = service
        self._path = path

    def call(self, interface: str, method: str, *arguments: object, signature: str = "") -> Any:
        """Call a method and return its result. Raises BusError.

        Without a signature, the arguments must be strings or unsigned integers.
        """
        from jeepney import DBusAddress, DBusErrorResponse, new_method_call
        from jeepney.wrappers import unwrap_msg

        address = DBusAddress(self._path, bus_name=self._service, interface=interface)
        signature = signature or "".join("s" if isinstance(argument, str) else "u" for argument in arguments)
        message = new_method_call(address, method, signature or None, arguments)
        try:
            returned = unwrap_msg(self._connection.send_and_get_reply(message, timeout=_TIMEOUT_S))
        except DBusErrorResponse as error:
            raise BusError(f"{method}: {error.data[0] if error.data else error.name}") from error
        except OSError as error:  # includes TimeoutError
            raise BusError(f"{method}: {describe_error(error)}") from error
        return returned[0] if returned else None


@contextmanager
def open_object(service: str, path: str, *, root: Path | None = None) -> Iterator[BusObject | None]:
    """Yield the object, or None if the service is not running. Never starts it. Raises BusError.

    `root` is where the host's files are, if not at the usual place.
    """
    socket = (root or on_host("/")) / _SOCKET
    if not socket.exists():
        yield None
        return
    # Imported late because few hosts need it.
    from jeepney import AuthenticationError, DBusErrorResponse
    from jeepney.io.blocking import open_dbus_connection

    try:
        connection = open_dbus_connection(f"unix:path={socket}")
    except (OSError, AuthenticationError, DBusErrorResponse) as error:
        raise BusError(f"cannot connect to D-Bus at {socket}: {describe_error(error)}") from error
    with connection:
        bus = BusObject(connection, _BUS, "/org/freedesktop/DBus")
        yield BusObject(connection, service, path) if bus.call(_BUS, "NameHasOwner", service) else None
