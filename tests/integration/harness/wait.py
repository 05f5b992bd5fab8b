"""Helpers that poll a condition until a deadline."""

import time


class TimedOut(AssertionError):
    pass


class Hopeless(Exception):
    """Raised by a condition that can never come true."""


class NotYet(Exception):
    """Raised by a condition to explain why it does not hold yet."""


def require(holds: object, detail: object) -> None:
    """Inside a condition, keeps wait_for() waiting unless `holds` is true."""
    if not holds:
        raise NotYet(detail)


def wait_for(condition, what, timeout_s=30, pause_s=0.05):
    """Waits until condition() is true and returns its value. A failed assertion fails the test at
    once. Other exceptions count as "not yet", and a timeout reports the last one."""
    deadline = time.monotonic() + timeout_s
    last = None
    while True:
        try:
            value = condition()
            if value:
                return value
            last = f"last value: {value!r}"
        except AssertionError:
            raise
        except Hopeless as error:
            raise AssertionError(f"waited for {what}; {error}") from None
        except Exception as error:  # noqa: BLE001 - told below
            last = f"last error: {error!r}"
        if time.monotonic() > deadline:
            raise TimedOut(f"waited {timeout_s} s for {what}; {last}")
        time.sleep(pause_s)
