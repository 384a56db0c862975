"""`weave place`, which spreads a Compose project over several hosts."""
