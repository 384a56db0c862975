"""The DNS server: sockets, responses and upstream queries."""
