"""The router's database. Only this package opens it, for the router and for commands."""
