"""The state machine of this host's container addresses.

It keeps a table of them, and makes the router agree with it. states.py lists the states and transitions. Four
rules keep an address unique:

- CreateEndpoint decides. It is the first call that identifies the user of an address.
- The kernel is asked before an address is granted to Docker or given up.
- An address has one call at a time, and no call is cancelled.
- An observation does not apply to entries that changed while it was made.

In two short windows, the router regards a used address as free, until the next observation claims it back:

- The router loses its database while a container has been granted an address, but has no interface yet.
- An attached container starts just as a swarm's managed plugin releases its expired address. That plugin
  cannot see the file lock of `weave attach`.
"""
