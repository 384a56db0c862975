"""The responder shares the router's event loop."""

from types import SimpleNamespace
from unittest.mock import Mock

from weave_cli.router.echo.responder import Responder


def test_a_stream_of_frames_does_not_hold_up_the_event_loop():
    stream = iter([Mock(frames=[b"request"])] * 2000 + [BlockingIOError()])
    tap = Mock(read=Mock(side_effect=stream))
    context = SimpleNamespace(name=1, options=Mock(nickname="host1"))
    responder = Responder(context, Mock(), Mock(), None, None)
    responder._on_readable(Mock(hosts=[Mock(receive=lambda _: b"reply")]), tap)
    tap.write.assert_called_with(b"reply")
    assert list(stream)
