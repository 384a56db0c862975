from weave_cli.router_api.report.reports import RefusedHost as RefusedHost
from weave_cli.router_api.report.reports import SilentPeer as SilentPeer
