import pytest

from weave_cli.host.devices import tunnel_gro


@pytest.mark.parametrize(
    ("release", "cpu_count", "expected"),
    [
        ("6.1.0-50-amd64", 1, False),
        ("6.8.0-45-generic", 1, False),
        ("6.1.0-50-amd64", 2, True),
        ("6.12.117+deb13-amd64", 1, True),
        ("7.2-rc1", 1, True),
        ("custom", 1, False),
    ],
)
def test_a_single_cpu_needs_a_recent_kernel(release, cpu_count, expected):
    assert tunnel_gro.benefits_from_timeout(release, cpu_count) == expected


@pytest.fixture(params=["VIRTUAL_DEVICES", "VIRTUAL_DEVICES_MOUNT"], ids=["service", "container"])
def timeout_file(request, tmp_path, monkeypatch):
    monkeypatch.setattr(tunnel_gro, request.param, str(tmp_path))
    monkeypatch.setattr("os.cpu_count", lambda: 2)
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
