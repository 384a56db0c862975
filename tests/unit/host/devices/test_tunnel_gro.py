import pytest

from weave_cli.host.devices import tunnel_gro


@pytest.fixture(autouse=True)
def kernel(mocker):
    uname = mocker.patch.object(tunnel_gro, "os").uname.return_value
    uname.release = "6.12.0"
    return uname


@pytest.fixture(params=["VIRTUAL_DEVICES", "VIRTUAL_DEVICES_MOUNT"], ids=["service", "container"])
def timeout_file(request, tmp_path, monkeypatch):
    monkeypatch.setattr(tunnel_gro, request.param, str(tmp_path))
    (tmp_path / "weave-wg").mkdir()
    return tmp_path / "weave-wg/gro_flush_timeout"


@pytest.mark.parametrize(("before", "after"), [("0\n", "20000"), ("1\n", "1\n")])
def test_only_the_kernels_default_is_replaced(timeout_file, before, after):
    timeout_file.write_text(before)
    tunnel_gro.ensure_flush_timeout()
    assert timeout_file.read_text() == after


def test_a_missing_file_is_no_error(timeout_file):
    tunnel_gro.ensure_flush_timeout()
    assert not timeout_file.exists()


@pytest.mark.parametrize(
    ("release", "expected"),
    [
        ("6.1.0-50-amd64", "0"),
        ("6.8.0-45-generic", "0"),
        ("custom", "0"),
        ("6.12.117+deb13-amd64", "20000"),
        ("7.2-rc1", "20000"),
    ],
)
def test_only_recent_kernels_get_a_timeout(timeout_file, kernel, release, expected):
    kernel.release = release
    timeout_file.write_text("0")
    tunnel_gro.ensure_flush_timeout()
    assert timeout_file.read_text() == expected
