"""Programs that scenarios run inside a lab host."""
