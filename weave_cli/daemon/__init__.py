"""Code shared by the router, plugin and proxy daemons."""
