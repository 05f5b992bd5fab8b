"""A process that copies a node's standard error to its log file, as a log collector does."""

import contextlib
import os
import select
import signal
import subprocess

from harness.server import end_with_parent


class LogReader:
    """The reader ends with this process."""

    def __init__(self, log_path: str) -> None:
        output, self.pipe = os.pipe()
        with open(log_path, "ab") as log:
            self._process = subprocess.Popen(
                ["cat"],
                stdin=output,
                stdout=log,
                preexec_fn=end_with_parent,
                start_new_session=True,
            )
        os.close(output)

    def stall(self) -> None:
        """Also fills the pipe, which a node's own lines would take hours to do."""
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self._process.pid, os.WSTOPPED)
        # O_NONBLOCK on the original descriptor would also apply to the node.
        filler = os.open(f"/proc/self/fd/{self.pipe}", os.O_WRONLY | os.O_NONBLOCK)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(filler, b"\n".rjust(select.PIPE_BUF))
        os.close(filler)

    def resume(self) -> None:
        self._process.send_signal(signal.SIGCONT)
