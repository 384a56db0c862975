from weave_cli.router_api.report.advice import explain_ways_out as explain_ways_out
from weave_cli.router_api.report.reports import RefusedProgram as RefusedProgram
