"""Writes homes with input that only some releases took, and checks that a later program opens them with it.

current     has saved `compatibility = "current"`
oldest      has saved `compatibility = "0.2.0"`
utf-16-le   has a key, queues and an exported key that are sealed with a passphrase file in UTF-16
utf-16-be   is the same in the other byte order
"""

from pathlib import Path

from harness import WORK_DIR as HOMES_DIR
from harness import Home, Program, expect, pack, unpack
from queues import Json, await_state

WORK_DIR = HOMES_DIR.with_name("overlane-compat-settings")
PORTS: dict[str, int] = {}
COMPATIBILITY = {"current": "current", "oldest": "0.2.0"}
ENCODINGS = ("utf-16-le", "utf-16-be")
# As Windows PowerShell saves it: with a byte-order mark and a carriage return.
PASSPHRASE = "\ufeffpublic test passphrase of Zoë\r\n"


def nodes(program: Program) -> list[Home]:
    sealed = [Home(program, name, OVERLANE_KEY_PASSPHRASE_FILE=passphrase_file(name)) for name in ENCODINGS]
    return [*(Home(program, name) for name in COMPATIBILITY), *sealed]


def passphrase_file(encoding: str) -> str:
    return str(Path(f"{encoding}.txt").resolve())


def create(program: Program, archive: Path) -> None:
    expected: Json = {}
    for home in nodes(program):
        Home(program, home.name)("init", "--listen", "127.0.0.1:0")
        if home.name in COMPATIBILITY:
            config = Path(home.name, "config.toml")
            config.write_text(f'compatibility = "{COMPATIBILITY[home.name]}"\n{config.read_text()}')
        else:
            secret = passphrase_file(home.name)
            Path(secret).write_bytes(PASSPHRASE.encode(home.name))
            Home(program, home.name)("key", "seal", "--passphrase-file", secret)
            home("key", "export", f"{home.name}.key", "--passphrase-file", secret)
        home.start()
        message = {"id": home("send", "self", home.name)["id"], "from": home.did, "text": home.name}
        await_state(home, message["id"], "delivered")
        home.stop()
        expected[home.name] = message
    pack(program, archive, expected)


def verify(program: Program, archive: Path) -> None:
    expected = unpack(archive)
    for home in nodes(program):
        home("config", "check")
        home.start()
        expect(home.drain(1), [expected[home.name]], f"messages of {home.name}")
        # The file that still has the key is rewritten, and must load again.
        home("config", "set", "inbox.mails", "128")
        home.stop()
        home.start()
        home.stop()
    for name in ENCODINGS:
        flags = ("--passphrase-file", passphrase_file(name))
        imported = Home(program, f"imported-{name}")("key", "import", f"{name}.key", *flags)
        expect(imported["did"], expected[name]["from"], f"the exported key of {name}")
