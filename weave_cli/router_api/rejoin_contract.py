from weave_cli.router_api.responses import Rejoined as Rejoined
