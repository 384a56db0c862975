"""Truncate file timestamps to whole seconds, as mkfs.ext4 does: whole_seconds.py DIRECTORY...

weave identifies its image, and Python its bytecode, by file timestamps.
"""

import os
import sys

_SECOND = 10**9

for root in sys.argv[1:]:
    for directory, directories, files in os.walk(root, topdown=False):
        for path in (*(os.path.join(directory, name) for name in (*directories, *files)), directory):
            status = os.lstat(path)
            if status.st_mtime_ns % _SECOND:
                whole = status.st_mtime_ns // _SECOND * _SECOND
                os.utime(path, ns=(whole, whole), follow_symlinks=False)
