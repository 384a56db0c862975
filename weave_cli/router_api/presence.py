from weave_cli.router_api.aio import tell_router as tell_router
