from weave_cli.router_api.endpoints import rejoin as rejoin
