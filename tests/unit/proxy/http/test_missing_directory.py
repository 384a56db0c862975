import pytest

from weave_cli.base.errors import HostError
from weave_cli.net.proxy_listeners import ListenAddress
from weave_cli.proxy.http.listening import open_listener


def test_missing_directory_of_a_socket_is_named(tmp_path):
    with pytest.raises(HostError, match="cannot listen on") as error:
        open_listener(ListenAddress(path=f"{tmp_path}/nosuch/x.sock"), like="")
    assert error.value.hint == f"Does the directory {tmp_path}/nosuch exist on this host?"
