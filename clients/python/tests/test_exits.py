"""A program that exits without `close` as the first process of a container."""

import subprocess
import sys
from pathlib import Path

import pytest

from overlane import Node

CONTAINER = ["unshare", "--pid", "--fork", "--mount-proc"]
FORGETS_TO_CLOSE = "import overlane, sys; overlane.Node(sys.argv[1]).send(sys.argv[2], 'reading')"


def has_containers() -> bool:
    return sys.platform == "linux" and subprocess.run([*CONTAINER, "true"], capture_output=True).returncode == 0


@pytest.mark.skipif(not has_containers(), reason="needs root")
def test_an_exit_hands_over_before_the_container_ends(tmp_path: Path) -> None:
    meter = tmp_path / "meter"
    with Node(tmp_path / "hub") as hub:
        with Node(meter) as node:
            node.join(hub.invite())
        subprocess.run([*CONTAINER, sys.executable, "-c", FORGETS_TO_CLOSE, meter, hub.did], check=True)
        # A killed daemon leaves its socket behind.
        assert not (meter / "overlane.sock").exists()
        assert [message.text for message in hub.receive()] == ["reading"]
