from weave_cli.net.networks import FALSE_VALUES as FALSE_VALUES
from weave_cli.net.networks import is_host_only as is_host_only
from weave_cli.net.networks import list_uncoordinated_subnets as list_uncoordinated_subnets
