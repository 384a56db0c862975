"""`weave dns-default`: weaveDNS as the name server of all containers of a host."""
