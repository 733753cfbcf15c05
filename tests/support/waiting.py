"""Waits for events. A test never waits for a fixed time, and never asserts how long something took: the machine may be
slow."""
import os
import threading
import time

# Only a test that fails waits so long.
TIMEOUT_S = int(os.environ.get("TEST_TIMEOUT_S", 300))


def wait_until(condition, message=None):
    """Calls condition() until its result is true, and returns the result. `message` is a text for the failure, or a
    function that returns one."""
    deadline, pause = time.monotonic() + TIMEOUT_S, 0.01
    while not (result := condition()):
        if time.monotonic() >= deadline:
            raise AssertionError(
                "still false after %d s: %s" % (TIMEOUT_S, (message() if callable(message) else message) or condition)
            )
        time.sleep(pause)
        pause = min(pause * 1.5, 0.25)  # Short waits end soon, and long ones leave the processor to others.
    return result


def eventually(check):
    """Calls check() until it raises no AssertionError, and returns its result."""
    deadline = time.monotonic() + TIMEOUT_S
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() >= deadline:
                raise
        time.sleep(0.1)


def answered(request):
    """Repeats a request while it gets 503, and returns the reply."""
    return wait_until(lambda: [reply for reply in [request()] if reply.status != 503], lambda: repr(request()))[0]


def repeat(stack, interval_s, step):
    """Calls step() at an interval in another thread, until the ExitStack ends."""
    stopped = threading.Event()

    def run():
        due = time.monotonic()
        while not stopped.wait(max(0, due - time.monotonic())):
            step()
            due = max(due + interval_s, time.monotonic())

    thread = threading.Thread(target=run)
    thread.start()
    stack.callback(thread.join)
    stack.callback(stopped.set)
