"""Docker's IPAM driver."""
