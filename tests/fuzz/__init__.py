"""Coverage-guided fuzzing: one module per parser, each with `check` and `seeds`; `make fuzz` runs them.

`check(data)` passes arbitrary bytes to the parser and raises only on a bug: an undocumented exception, or a
value that does not survive a round trip. The unit tier replays the corpus without a fuzzer.
"""
