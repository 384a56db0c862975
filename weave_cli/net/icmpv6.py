from weave_cli.net.packets import ALL_NODES as ALL_NODES
from weave_cli.net.packets import ETHERTYPE_IPV6 as ETHERTYPE_IPV6
from weave_cli.net.packets import ICMPV6 as ICMPV6
from weave_cli.net.packets import advertise_neighbour as advertise_neighbour
from weave_cli.net.packets import pseudo_header as pseudo_header
from weave_cli.net.packets import wrap_icmpv6 as wrap_icmpv6
from weave_cli.net.packets import wrap_ipv6 as wrap_ipv6
