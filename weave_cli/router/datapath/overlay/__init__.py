"""The interface that both overlays implement, and the choice between them. No I/O."""
