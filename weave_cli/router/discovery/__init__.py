"""Discovery: collects the containers of a network from all hosts, with their labels and ports."""
