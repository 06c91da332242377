#!/usr/bin/env python3
"""Runs a command of a shell script without a network: `isolate.py COMMAND...`. Its processes all end with it."""

import os
import sys

from lib.control_plane import isolated

if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    command = isolated(sys.argv[1:])
    os.execvp(command[0], command)
