"""How frames travel between hosts. See docs/protocol/overlay.md."""
