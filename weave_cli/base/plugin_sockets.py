from weave_cli.base.host_files import follow as follow
from weave_cli.base.host_files import link_to as link_to
