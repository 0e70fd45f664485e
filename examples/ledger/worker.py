#!/usr/bin/env python3
"""Applies transfers that arrive in the namespace "ledger", and answers each. Run as many workers as you like.

A transfer, its answer and its acknowledgement commit together, so a worker may be killed at any time.

Example: PGPASSWORD=... examples/ledger/worker.py postgres://ledger_worker@db1,db2/bank
"""

import argparse
import contextlib
import select
import sys
import time
from typing import Any

import psycopg
from psycopg import errors

Connection = psycopg.Connection[tuple[Any, ...]]


def work(db: Connection) -> bool:
    """Handles the next messages of one sender in one transaction. Returns whether there were any."""
    with db.transaction():
        messages = db.execute("SELECT id, sender, body FROM overlane.receive('ledger', 50)").fetchall()
        for message_id, sender, body in messages:
            try:
                with db.transaction():  # A savepoint, so that a bad message does not undo the earlier ones.
                    answer = "ledger.transfer(%(sender)s, convert_from(%(body)s, 'UTF8')::jsonb)"
                    db.execute(
                        f"SELECT overlane.send_text(%(sender)s, {answer}, 'answers'), overlane.ack(%(id)s)",
                        {"id": message_id, "sender": sender, "body": body},
                    )
            except (psycopg.DataError, psycopg.IntegrityError) as error:
                # No retry can mend it, and the sender's later messages would wait behind it.
                db.execute("SELECT overlane.park(%s, %s)", [message_id, error.diag.message_primary])
    return bool(messages)


def serve(url: str) -> None:
    with psycopg.connect(url, autocommit=True, target_session_attrs="read-write", connect_timeout=5) as db:
        notified: set[str] = set()
        db.add_notify_handler(lambda notification: notified.add(notification.payload))
        db.execute("LISTEN overlane")
        while True:
            notified.clear()
            try:
                if not work(db) and "ledger" not in notified:
                    select.select([db], [], [], 30)
            except errors.ConfigurationLimitExceeded:
                time.sleep(0.1)  # Too many answers to this sender are undelivered. The next call serves another.


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("url", help="the node's database; name every host that can become the primary")
    url = parser.parse_args().url
    while True:
        try:
            serve(url)
        except psycopg.OperationalError as error:
            # Whether or not the last transaction committed, there is nothing to repair.
            print(f"worker: reconnecting: {error}", file=sys.stderr)
            time.sleep(0.5)
        except psycopg.Error as error:
            sys.exit(f"worker: {error}")


if __name__ == "__main__":
    with contextlib.suppress(KeyboardInterrupt):
        main()
