"""Networks that exist on all hosts (`weave network`). Go routers relay their gossip without reading it."""
