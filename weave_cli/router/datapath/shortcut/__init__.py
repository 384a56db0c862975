"""The shortcut around the bridge: a cache of the bridge's decisions. See docs/internals/data-path.md."""
