"""The router's side of the sleeve overlay."""
