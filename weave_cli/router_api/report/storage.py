from weave_cli.router_api.report.report_states import describe_storage as describe_storage
from weave_cli.router_api.report.reports import Storage as Storage
