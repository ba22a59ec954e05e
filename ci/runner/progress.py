"""Copies the output of ./test to a log, and shows it so that a run is never silent: progress.py LOG"""

import os
import re
import select
import signal
import sys
import time

END_MARKER = b"\0end of run\n"
COLOUR = re.compile(rb"\x1b\[[0-9;]*m")
PASSED = re.compile(rb" +PASS \[")

# A step shows this many passed tests, and then one in each interval.
MAX_LISTED = 30
PASSED_INTERVAL = 5.0
MAX_SILENCE = 20.0


class Progress:
    """Decides what to show. Times are in seconds."""

    def __init__(self, now: float) -> None:
        self._step = b""
        self._step_started = now
        self._last_shown = now
        self._passed = 0

    def shows(self, line: bytes, now: float) -> bool:
        if line.startswith(b"== "):
            self._step = line[3:].strip()
            self._step_started = now
            self._passed = 0
        elif PASSED.match(line):
            self._passed += 1
            if self._passed > MAX_LISTED and now - self._last_shown < PASSED_INTERVAL:
                return False

        self._last_shown = now
        return True

    def reminder(self, now: float) -> bytes:
        """A line that names the current step, if nothing has been shown for a while."""
        if now - self._last_shown < MAX_SILENCE:
            return b""
        return b"-- still running after %d s: %s\n" % (now - self._step_started, self._step)


def show(line: bytes) -> None:
    try:
        sys.stdout.buffer.write(line)
        sys.stdout.flush()
    except OSError:
        # The reader has gone, but the run must still be able to stop its servers.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def main() -> None:
    # An interrupted run still prints its summary.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    progress = Progress(time.monotonic())
    pending = b""
    end = b""

    with open(sys.argv[1], "wb", buffering=0) as log:
        while not end:
            if select.select([sys.stdin], [], [], 1)[0]:
                pending += os.read(sys.stdin.fileno(), 65536) or END_MARKER
            pending, end, _ = pending.partition(END_MARKER)

            # An unfinished line, such as pytest's dots, is shown with the next reminder.
            reminder = progress.reminder(time.monotonic())
            if (reminder or end) and pending and not pending.endswith(b"\n"):
                pending += b"\n"
            *lines, pending = (pending + reminder).split(b"\n")

            for line in lines:
                plain = COLOUR.sub(b"", line)
                log.write(plain + b"\n")
                if progress.shows(plain, time.monotonic()):
                    show(line + b"\n")


if __name__ == "__main__":
    main()
