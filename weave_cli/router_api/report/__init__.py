"""The types of the router's report; `diagnosis` interprets them."""
