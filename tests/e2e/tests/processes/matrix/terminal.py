"""Runs its arguments as a command whose standard input is a terminal. SIGUSR1 presses Enter."""

import os
import signal
import subprocess
import sys

keyboard, terminal = os.openpty()
signal.signal(signal.SIGUSR1, lambda *_: os.write(keyboard, b"\n"))
sys.exit(subprocess.call(["setpriv", "--pdeathsig", "KILL", "--", *sys.argv[1:]], stdin=terminal))
