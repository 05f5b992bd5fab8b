"""Stops a process in the middle of its work, as a hypervisor does.

A plain SIGSTOP usually finds the event loop in epoll_wait. That call then fails with EINTR, so the
loop runs its timers first, and a leader steps down before it looks at any request.
"""

from __future__ import annotations

import platform
import random
import signal
import subprocess
import time
from pathlib import Path

# The numbers of epoll_wait and its variants.
WAITING_CALLS = {"x86_64": ("232", "281", "441"), "aarch64": ("22", "441")}
TIMEOUT_S = 0.5


def _is_stopped(pid: int) -> bool:
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[0] == b"T"


def _is_waiting(pid: int) -> bool:
    call = Path(f"/proc/{pid}/syscall").read_text(encoding="ascii").split()[0]
    return call in WAITING_CALLS.get(platform.machine(), ())


def pause_while_busy(process: subprocess.Popen[bytes]) -> bool:
    """Always stops the process. Returns whether its main thread is outside epoll_wait."""
    deadline = time.monotonic() + TIMEOUT_S
    process.send_signal(signal.SIGSTOP)
    try:
        while time.monotonic() < deadline:
            if not _is_stopped(process.pid):
                time.sleep(0.0001)
            elif _is_waiting(process.pid):
                process.send_signal(signal.SIGCONT)
                time.sleep(random.uniform(0, 0.002))
                process.send_signal(signal.SIGSTOP)
            else:
                return True
    except OSError:
        pass  # The process has ended, or this user may not inspect it.
    return False
