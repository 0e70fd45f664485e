"""A delayed line from the suite's network namespace to a second one."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from stage import HERE, until

ROUND_TRIP_SECONDS = 0.1
NEAR_ADDRESS = "10.1.0.1"
FAR_ADDRESS = "10.1.0.2"


def _configure(prefix: list[str], *commands: str) -> None:
    subprocess.run([*prefix, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


@contextmanager
def delayed_line() -> Iterator[list[str]]:
    """Yields the prefix that runs a command at the far end. A daemon's socket file is reachable from both ends."""
    delay = [sys.executable, str(HERE.parent / "netns.d/tools/slow.py"), "wire", str(ROUND_TRIP_SECONDS / 2)]
    namespace = ["unshare", "--net", "sh", "-c", "echo created; exec cat"]
    with (
        subprocess.Popen(namespace, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder,
        subprocess.Popen([*delay, "near", "far"]) as wire,
    ):
        try:
            assert holder.stdout and holder.stdout.readline(), "cannot create a network namespace"
            until(lambda: b" far:" in subprocess.check_output(["ip", "link"]), "the line's devices")
            far = ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]
            _configure([], f"link set far netns {holder.pid}")
            _configure([], f"address add {NEAR_ADDRESS}/24 dev near", "link set near up")
            _configure(far, f"address add {FAR_ADDRESS}/24 dev far", "link set far up", "link set lo up")
            _configure(far, f"route add default via {NEAR_ADDRESS}")
            yield far
        finally:
            wire.kill()
