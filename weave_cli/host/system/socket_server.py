from weave_cli.host.system.unix_sockets import Server as Server
from weave_cli.host.system.unix_sockets import find_server as find_server
