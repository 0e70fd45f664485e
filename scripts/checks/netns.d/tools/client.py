"""A minimal client of spec/protocol.md that shares no code with the node.

    client.py aiortc|chromium|firefox URL DID

Links to the node with that WebRTC stack's offer and the protocol number, sends one message,
and runs until it is killed.
"""

import asyncio
import functools
import json
import os
import subprocess
import sys
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from aiortc import RTCConfiguration, RTCPeerConnection, RTCSessionDescription
from blake3 import blake3
from cbor2 import dumps, loads
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

NETWORK = 1
LANES = 4
APPLICATION = 3
HELLO, HELLO_ACK = 0, 1
CONTROL, PAYLOAD = b"OvLc", b"OvPy"
WINDOWS = [1 << 18, 1 << 19]
QUOTA = [256, 2048, 1 << 22, 1 << 26]
BROWSERS = {
    "chromium": ["chromium", "--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-port=0"],
    "firefox": ["firefox-esr", "--headless", "--no-remote"],
}


def digest(context: str, fields: object) -> bytes:
    data = fields if isinstance(fields, bytes) else dumps(fields)
    return bytes(blake3(data, derive_key_context=f"overlane {context}").digest())


def life(ttl_ms: int) -> list[int]:
    return [int(time.time() * 1000), ttl_ms]


class Client:
    """The protocol, apart from WebRTC."""

    def __init__(self, url: str, node: bytes, text: str) -> None:
        self.url, self.node, self.text = url, node, text
        self.seen: set[tuple[int, int]] = set()
        account, self.key = Ed25519PrivateKey.generate(), Ed25519PrivateKey.generate()
        account_key = bytes.fromhex("08011220") + account.public_key().public_bytes_raw()
        self.did = digest("did", account_key)[:20]
        fields = [self.key.public_key().public_bytes_raw(), account_key, NETWORK, *life(3_600_000)]
        fields.append(self.key.sign(digest("delegation possession", fields)))
        self.delegation = [*fields, account.sign(digest("delegation", fields))]
        self.delegation_digest = digest("delegation digest", self.delegation)[:20]

    def exchange(self, sdp: str) -> str:
        """Posts an offer and returns the answer's description, unverified."""
        sdp += "a=x-overlane-protocol:3\r\n"
        print(sdp, flush=True)
        fields = [sdp, os.urandom(32), *life(30_000), self.delegation]
        signature = self.key.sign(digest("offer", [None, NETWORK, *fields]))
        request = urllib.request.Request(
            f"{self.url}/v1/offer", dumps([*fields, signature]), {"Content-Type": "application/cbor"}
        )
        with urllib.request.urlopen(request) as response:
            return str(loads(response.read())[1])

    def receive(self, lane: int, frame: bytes) -> list[tuple[int, bytes]]:
        """Returns the frames to send in response, each with its lane."""
        kind = loads(frame[4:])[0] if frame.startswith(CONTROL) else None
        if kind not in (HELLO, HELLO_ACK) or (lane, kind) in self.seen:
            return []
        self.seen.add((lane, kind))
        if kind == HELLO:
            replies = [[HELLO, lane, [NETWORK, WINDOWS, QUOTA]], [HELLO_ACK, lane]]
            return [(lane, CONTROL + dumps(reply)) for reply in replies]
        return [(APPLICATION, self.payload())] if len(self.seen) == 2 * LANES else []

    def proof(self, context: str, subject: object, reference: object) -> list[object]:
        period = life(60_000)
        signed = digest(context, [subject, self.delegation_digest, *period])
        return [reference, *period, self.key.sign(signed)]

    def payload(self) -> bytes:
        data = dumps([APPLICATION, "chat", self.text.encode()])
        tx_id, sequence = os.urandom(16), 1
        stream = [NETWORK, self.did, self.node, APPLICATION]
        name = digest("transaction", [*stream, tx_id, sequence, len(data), blake3(data).digest()])
        origin = self.proof("transaction proof", name, [0, self.delegation])
        relay = [self.node, self.node, 1, False, None]
        hop = self.proof("hop", [name, relay], [1, self.delegation_digest])
        return PAYLOAD + bytes(dumps([[self.node, tx_id, sequence, data, origin], relay, hop]))


async def run_aiortc(client: Client) -> None:
    connection = RTCPeerConnection(RTCConfiguration(iceServers=[]))
    channels = [connection.createDataChannel("", negotiated=True, id=lane) for lane in range(LANES)]

    def on_message(lane: int, frame: bytes) -> None:
        for target, reply in client.receive(lane, frame):
            channels[target].send(reply)

    for lane, channel in enumerate(channels):
        channel.on("message", functools.partial(on_message, lane))
    await connection.setLocalDescription(await connection.createOffer())
    answer = client.exchange(connection.localDescription.sdp)
    await connection.setRemoteDescription(RTCSessionDescription(answer, "answer"))
    await asyncio.Event().wait()


def run_browser(client: Client, command: list[str]) -> None:
    script = Path(__file__).with_name("page.mjs").read_text()

    class Bridge(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.reply("text/html", f'<script type="module">{script}</script>')

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            if self.path == "/offer":
                self.reply("text/plain", client.exchange(body.decode()))
            else:
                frames = client.receive(int(self.path[1:]), body)
                self.reply("application/json", json.dumps(frames, default=list))

        def reply(self, content_type: str, body: str) -> None:
            self.send_response(200)
            self.send_header("Content-Type", content_type)
            self.end_headers()
            self.wfile.write(body.encode())

    server = ThreadingHTTPServer(("127.0.0.1", 0), Bridge)
    with subprocess.Popen([*command, f"http://127.0.0.1:{server.server_port}/"]):
        server.serve_forever()


def main() -> None:
    stack, url, did = sys.argv[1:]
    client = Client(url, bytes.fromhex(did), f"hello from {stack}")
    if stack == "aiortc":
        asyncio.run(run_aiortc(client))
    else:
        run_browser(client, BROWSERS[stack])


if __name__ == "__main__":
    main()
