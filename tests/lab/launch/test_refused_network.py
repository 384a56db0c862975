"""A launch does not wait for a default network that Docker refuses."""

from tests.lab.helpers.checks import assert_refused, until
from tests.lab.launch.containers import DAEMONS, LIMIT_S, list_running, run

_SOCKET = "/run/docker/plugins/policy.sock"
#: An authorization plugin that denies new networks while /run/deny exists.
_POLICY = f"""
import http.server, json, os, socketserver

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        is_denied = b"/networks/create" in request and os.path.exists("/run/deny")
        response = dict(Implements=["authz"], Allow=not is_denied, Msg="no new networks")
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

socketserver.ThreadingUnixStreamServer.request_queue_size = 100
socketserver.ThreadingUnixStreamServer("{_SOCKET}", Handler).serve_forever()
"""


def test_launch_reports_the_refusal_and_works_once_that_has_ended(spare_host):
    host = spare_host
    host.run("mkdir -p /run/docker/plugins && touch /run/deny")
    host.run(f"setsid -f python -c '{_POLICY}' >/dev/null 2>&1")
    until(lambda: host.sh(f"test -S {_SOCKET}").status == 0, LIMIT_S, "the policy listens")
    host.stop_engine()
    host.start_engine("--authorization-plugin=policy")

    run(host, "weave launch-router")
    refused = host.sh("weave launch-plugin", timeout=LIMIT_S)
    assert_refused(refused, "cannot start: cannot create network weave: authorization denied")
    assert list_running(host).intersection(DAEMONS) == {"weave"}

    run(host, "rm /run/deny && weave launch-plugin && docker network inspect weave")
