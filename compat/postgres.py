"""Dumps a released node's database, and checks that a later program upgrades and drains it.

bank       keeps its data in PostgreSQL, and routes the namespace `orders` to SQL
client     on embedded stores; sent the orders, and was offline for the last replies
"""

import contextlib
import json
import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from harness import GENERATED, TIMEOUT_SECONDS, Home, Mismatch, Program, expect, pack, unpack, wait_for
from harness import WORK_DIR as HOMES_DIR

WORK_DIR = HOMES_DIR.with_name("overlane-compat-postgres")
# Below the ports of scripts/postgres.
PORTS = {"bank": 14451, "client": 14452}
DUMP = "postgres.sql"
DATABASE = "overlane_compat"
WORKER = "overlane_compat_worker"
HEADERS = {"trace": "7"}

# The server runs on the real clock, so its timestamps move forward by the age of the dump.
SHIFT_TIMESTAMPS = """
SELECT format('UPDATE %I.%I SET %I = %3$I + (now() - %L)', table_schema, table_name, column_name, :'dumped_at')
FROM information_schema.columns WHERE table_schema = 'overlane_node' AND udt_name = 'timestamptz' \\gexec
"""
GRANT = f"""
CREATE ROLE {WORKER};
GRANT USAGE ON SCHEMA overlane TO {WORKER};
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA overlane TO {WORKER};
"""


def psql(url: str, script: str, **variables: str) -> str:
    flags = [f"--set={name}={value}" for name, value in variables.items()]
    command = ["psql", "-XAtq", "--set=ON_ERROR_STOP=1", *flags, url]
    done = subprocess.run(command, input=script, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode != 0:
        raise Mismatch(f"`{script.strip():.200}` failed: {done.stderr}")
    return done.stdout.strip()


class Database:
    def __init__(self, url: str) -> None:
        self.url = url

    def call(self, script: str) -> str:
        """Runs one transaction as an application does."""
        return psql(self.url, f"SET ROLE {WORKER}; BEGIN; {script}; COMMIT;")

    def rows(self, query: str) -> list[Any]:
        return list(json.loads(self.call(f"SELECT coalesce(json_agg(r), '[]') FROM ({query}) r")))

    def backlog(self) -> int:
        return sum(row["messages"] for row in self.rows("SELECT * FROM overlane.backlog()"))

    def send(self, to: str, text: str, ttl: str = "7 days") -> int:
        return int(self.call(f"SELECT overlane.send_text('{to}', '{text}', key => '{text}', ttl => '{ttl}')"))

    def state(self, ticket: int) -> str:
        return self.call(f"SELECT state FROM overlane.send_status({ticket})")

    def await_state(self, ticket: int, state: str) -> None:
        wait_for(f"SQL send {ticket} to be {state}", lambda: self.state(ticket).startswith(state))

    def take(self, count: int) -> list[str]:
        """Receives and acknowledges at most `count` orders."""
        received = self.call(f"""
            SELECT array_agg(id) AS ids, json_agg(convert_from(body, 'UTF8')) AS texts
            FROM overlane.receive('orders', {count}) \\gset
            SELECT overlane.ack((:'ids'::text[])[1]), overlane.ack_all((:'ids'::text[])[2:]) \\gset
            SELECT :'texts'""")
        return list(json.loads(received))


@contextlib.contextmanager
def empty_database() -> Iterator[Database]:
    server = os.environ.get("TEST_POSTGRES_URL")
    if not server:
        raise SystemExit("compat: the part `postgres` needs a server; put `scripts/postgres run` before the command")
    psql(server, f"CREATE DATABASE {DATABASE}")
    try:
        # The certificate of a new server is not yet valid at the date of a fixture.
        yield Database(urlsplit(server)._replace(path=DATABASE, query="sslmode=disable").geturl())
    finally:
        psql(server, f"DROP DATABASE {DATABASE} WITH (FORCE); DROP ROLE IF EXISTS {WORKER}")


def nodes(program: Program, database: Database) -> tuple[Home, Home]:
    return Home(program, "bank", OVERLANE_POSTGRES_URL=database.url), Home(program, "client")


def start(bank: Home) -> None:
    bank.start()
    bank("health", "--active", "--wait", "90")


def texts(messages: list[Any]) -> list[str]:
    return [message["text"] for message in messages]


def fill(program: Program, database: Database, archive: Path) -> None:
    bank, client = nodes(program, database)
    for name, port in PORTS.items():
        Home(program, name)("init", "--listen", f"127.0.0.1:{port}", "--open")
    config = Path("bank/config.toml")
    config.write_text(config.read_text().replace("[postgres]", '[postgres]\nnamespaces = ["orders"]'))
    start(bank)
    psql(database.url, GRANT)
    client.start()
    client("join", bank.text("invite"), "--wait", "90")
    bank("contact", "add", "client", client.key)
    bank("group", "create", "team")
    bank("group", "post", "team", "a post")

    for text in ("acknowledged", "parked", "discarded", "first", "second"):
        client("send", bank.key, text, "--namespace", "orders", "--header", f"order={text}")
    client("send", bank.key, "not for SQL")
    wait_for("the orders", lambda: database.backlog() == 5)
    expect(database.take(1), ["acknowledged"], "orders")
    for _ in range(2):
        database.call("SELECT overlane.park(next_id, 'no such account') FROM overlane.backlog()")

    tickets = {"delivered": database.send(client.did, "delivered")}
    database.await_state(tickets["delivered"], "delivered")
    client.stop()
    tickets["expired"] = database.send("0f" * 20, "expired", "1 s")
    tickets["queued"] = database.send(client.did, "queued")
    for state, ticket in tickets.items():
        database.await_state(ticket, state)
    bank.stop()
    tickets["pending"] = database.send(client.did, "pending")
    named = f"'{client.did}', 'with a name', '{json.dumps(HEADERS)}', file_name => 'reply.txt'"
    database.call(f"SELECT overlane.send_with_headers({named})")

    options = ["--inserts", "--no-owner", "--no-comments"]
    psql(database.url, f"DROP OWNED BY {WORKER}")
    dump = subprocess.run(["pg_dump", *options, database.url], capture_output=True, text=True, check=True).stdout
    # Without psql's own commands, any driver can load it.
    dump = re.sub(r"^(\\|--( Name| Data for Name|$)).*\n+", "", dump, flags=re.MULTILINE)
    archive.with_name(DUMP).write_text(f"-- {GENERATED}\n{dump}")
    pack(program, archive, {"tickets": tickets, "headers": HEADERS, "dumped_at": psql(database.url, "SELECT now()")})


def drain(program: Program, database: Database, archive: Path) -> None:
    expected, (bank, client) = unpack(archive), nodes(program, database)
    tickets = expected["tickets"]
    # The role gets its rights before the upgrade, and must keep them.
    psql(database.url, archive.with_name(DUMP).read_text() + SHIFT_TIMESTAMPS + GRANT, dumped_at=expected["dumped_at"])
    start(bank)
    expect(bank.posts(), ["a post"], "posts")
    expect(bank.drain(1), [{"text": "not for SQL", "from_name": "client"}], "receive queue")

    parked = database.rows("SELECT id, convert_from(body, 'UTF8') AS text, error FROM overlane.parked()")
    expect(parked, [{"text": text, "error": "no such account"} for text in ("parked", "discarded")], "parked orders")
    if "headers" in expected:
        headers = json.loads(database.call(f"SELECT overlane.headers('{parked[0]['id']}')"))
        expect(headers, {"order": "parked"}, "headers of an order")
    database.call(f"SELECT overlane.retry('{parked[0]['id']}'), overlane.discard('{parked[1]['id']}')")
    expect(database.backlog(), 3, "backlog")
    expect(database.take(100), ["parked", "first", "second"], "orders")
    expect(database.call(f"SELECT overlane.fail('{parked[0]['id']}')"), "gone", "failing an acknowledged order")

    expect(database.state(tickets["delivered"]), "delivered", "state of a SQL send")
    failed = database.rows("SELECT * FROM overlane.failed_sends()")
    expect(failed, [{"ticket": tickets["expired"], "key": "expired"}], "failed SQL sends")
    for text in ("delivered", "queued", "pending"):
        expect(database.send(client.did, text), tickets[text], f"ticket of a repeated send ({text})")
    last = int(database.call(f"SELECT overlane.send('{client.did}', 'new')"))
    client.start()
    replies = client.drain(5)
    expect(texts(replies), ["delivered", "queued", "pending", "with a name", "new"], "replies")
    expect(replies[3]["file_name"], "reply.txt", "file name")
    expect(replies[3].get("headers", {}), expected.get("headers", {}), "headers of a reply")
    for ticket in (tickets["queued"], tickets["pending"], last):
        database.await_state(ticket, "delivered")
    client("send", bank.key, "new", "--namespace", "orders")
    wait_for("a new order", database.backlog)
    expect(database.take(100), ["new"], "orders after the drain")


def create(program: Program, archive: Path) -> None:
    with empty_database() as database:
        fill(program, database, archive)


def verify(program: Program, archive: Path) -> None:
    with empty_database() as database:
        drain(program, database, archive)
