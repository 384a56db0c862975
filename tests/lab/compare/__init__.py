"""`make compare`: shows how two commits differ in what they leave on the hosts of the combination matrix."""
