"""The forwarder: a child of the router that forwards frames in user space.

Its loop blocks, and encrypts each packet separately. Encrypting several as one would halve that time, but one
lost packet would lose them all. GRO in the kernel is a fifth faster, but adds 200 µs of delay. A process for
each direction pays only with more cores, and with traffic in both directions.
"""
