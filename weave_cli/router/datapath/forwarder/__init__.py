"""The sleeve process: a child of the router that forwards frames in user space."""
