"""A client beside a daemon of another protocol fails with one error, before it changes anything."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from overlane import Node, OverlaneError


@pytest.mark.parametrize(
    ("stated", "status", "remedy"),
    [(None, 200, "restart the daemon"), (None, 403, "restart the daemon"), ("4", 200, "upgrade this package")],
)
def test_a_daemon_of_another_protocol_is_refused(stated: str | None, status: int, remedy: str) -> None:
    requests: list[str] = []

    class Daemon(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.path)
            self.send_response(status)
            if stated:
                self.send_header("Overlane-Protocol", stated)
            self.end_headers()
            self.wfile.write(json.dumps({"error": "app/forbidden", "fault": "usage", "message": ""}).encode())

    with HTTPServer(("127.0.0.1", 0), Daemon) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        with pytest.raises(OverlaneError, match=remedy) as failure, Node(url=url, token="token"):
            pass
    assert (failure.value.code, requests) == ("api/other_protocol", ["/v1/status"])
