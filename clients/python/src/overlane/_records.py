"""The values that a node takes and returns. Durations are seconds."""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import TYPE_CHECKING, Any, Literal, TypeVar

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

BATCH_MAX = 8192
REASON_MAX_CHARS = 1000

Body = bytes | bytearray | memoryview | str
"""A string is sent as UTF-8."""

Fault = Literal["usage", "unreachable", "refused_by_bound", "rejected", "store_failed_closed", "peer_misbehaved"]

SendState = Literal[
    "queued",
    "held",
    "delivered",
    "cancelled",
    "expired",
    "rejected",
    "cancelled_unconfirmed",
    "expired_unconfirmed",
    "unconfirmed",
]


class OverlaneError(Exception):
    """`code` is a stable `area/reason`, which `overlane explain CODE` describes. `fault` says who must act."""

    def __init__(self, code: str, fault: Fault, message: str) -> None:
        super().__init__(code, fault, message)
        self.code, self.fault, self.message = code, fault, message

    def __str__(self) -> str:
        return f"{self.message} [{self.code}]"


@dataclass(slots=True)
class Outgoing:
    """A message of a batch, with options of its own."""

    body: Body
    key: str | None = None
    namespace: str | None = None
    headers: Mapping[str, str] | None = None


@dataclass(slots=True)
class Recipient:
    """The state of a message to many at one recipient."""

    id: str
    to: str
    state: SendState
    to_name: str | None = None
    problem: str | None = None
    to_published_name: str | None = None
    server_until_ms: int | None = None
    """As in `SendStatus`."""


@dataclass(slots=True)
class SendStatus:
    """The state of a sent message."""

    id: str
    to: str
    state: SendState
    duplicate: bool
    """Whether an earlier call had queued this idempotency key."""
    problem: str | None = None
    """An error code that says why the message waits or was rejected."""
    recipients: list[Recipient] = field(default_factory=list)
    """Of a message to many, whose own `state` is pending while any is, and `delivered` only if all are."""
    left_out: list[str] = field(default_factory=list)
    """The contacts with the tag that were removed from the overlay."""
    server_until_ms: int | None = None
    """Set once a server has confirmed a `held` message, so that this node may go offline.

    The server keeps it until this Unix time. A message to many has it in each of its `recipients`.
    """


@dataclass(slots=True)
class Batch:
    """The result of `send_batch`."""

    ids: list[str]
    duplicates: int
    unconfirmed: int = 0
    """How many of the duplicates had ended without a confirmed delivery."""
    state: SendState | None = None
    """The last message's state."""


@dataclass(slots=True)
class Contact:
    """An account that this node has named, tagged or blocked."""

    did: str
    blocked: bool
    name: str | None = None
    tags: list[str] = field(default_factory=list)


@dataclass(slots=True)
class Member:
    """An account in the private overlay."""

    did: str
    state: Literal["member", "removed"]
    name: str | None = None
    tags: list[str] = field(default_factory=list)
    online: bool | None = None
    """Whether it is linked, was heard from in the last 10 seconds, or answers a ping. None if this node cannot know."""
    last_seen_ms: int | None = None
    """The Unix time of its last link, message or live message."""
    version: str | None = None
    backlog: int | None = None
    """The messages that wait for it in this node's outbox."""
    published_name: str | None = None
    """Its name in the team's directory."""
    moved_name: str | None = None
    """The published name that has moved to it from another account, until `accept_name`."""
    answers: bool | None = None
    """With `ping`: whether it is linked, or answers through a relay."""
    linked: bool = False
    """Whether it has a direct link to this node."""
    confined: bool = False
    """Whether it accepts messages only from administrators."""
    local_tags: list[str] = field(default_factory=list)
    """Those of its `tags` that only this node knows, and that grant nothing."""


@dataclass(slots=True)
class Replacement:
    """The result of `replace_member`."""

    ticket: str
    """A secret, with which the new machine joins."""
    did: str
    """The account that was removed."""
    name: str
    tags: list[str]
    confined: bool
    set_aside_mails: int
    """The mails from the old machine that servers still hold. They are delivered only if it is readmitted."""
    groups: list[str]
    """The groups that the old machine owned, as far as this node knows them. They must be created again."""
    backlog: int | None = None
    """The messages that wait for the old machine in this node's outbox."""


@dataclass(slots=True)
class Reply:
    """The answer to a request. A handler returns one to set headers."""

    body: bytes
    headers: dict[str, str] = field(default_factory=dict)

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()


@dataclass(slots=True)
class Message:
    """A received message that is leased to this process."""

    id: str
    """The same in every redelivery."""
    lease: str
    """Names this attempt."""
    body: bytes
    sender: str
    """The sender's DID, which the node has verified."""
    sender_name: str | None
    namespace: str
    headers: dict[str, str]
    file_name: str | None
    """Chosen by the sender, so treat it as untrusted text."""
    attempt: int
    """1 for the first delivery to a consumer."""
    failures: int
    """How many attempts have failed."""
    reason: str | None
    """Why the last attempt failed."""
    is_request: bool
    """Whether its sender waits for a reply."""
    timeout: float | None
    """How much longer a request's sender would wait when it was leased."""
    sender_published_name: str | None = None
    """The name that the overlay's owner has published for the sender. It grants nothing."""

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()


@dataclass(slots=True)
class QueuedMessage:
    """A message in a listing of the receive queue. Listing does not lease it."""

    id: str
    body: bytes | None
    """None if the listing leaves it out. `inspect` returns any body."""
    size: int
    """The size of the body in bytes."""
    sender: str
    sender_name: str | None
    namespace: str
    headers: dict[str, str]
    file_name: str | None
    failures: int
    reason: str | None
    """Why the last attempt failed."""
    parked: bool
    retry_in: float | None
    """The time until its retry, if it waits for one."""
    sender_published_name: str | None = None
    """The name that the overlay's owner has published for the sender. It grants nothing."""


@dataclass(slots=True)
class Tally:
    """The result of `cancel_all`, `resend_all`, `discard` and `discard_all`."""

    messages: int
    unconfirmed: int
    """How many messages may have arrived."""


def parse_queued(report: Any) -> QueuedMessage:
    text, digits = report.get("text"), report.get("hex")
    return QueuedMessage(
        id=report["id"],
        body=text.encode() if text is not None else None if digits is None else bytes.fromhex(digits),
        size=report["bytes"],
        sender=report["from"],
        sender_name=report.get("from_name"),
        sender_published_name=report.get("from_published_name"),
        namespace=report["namespace"],
        headers=report.get("headers", {}),
        file_name=report.get("file_name"),
        failures=report.get("failures", 0),
        reason=report.get("reason"),
        parked=report.get("parked", False),
        retry_in=report["retry_in_ms"] / 1000 if "retry_in_ms" in report else None,
    )


def parse_messages(response: Any) -> list[Message]:
    return [
        Message(
            it["id"],
            it["lease"],
            it["body"],
            it["from"],
            it.get("from_name"),
            it["namespace"],
            it.get("headers", {}),
            it.get("file_name"),
            it["attempt"],
            it.get("failures", 0),
            it.get("reason"),
            it.get("request", False),
            it["timeout_ms"] / 1000 if "timeout_ms" in it else None,
            it.get("from_published_name"),
        )
        for it in response["messages"]
    ]


Record = TypeVar("Record", bound="DataclassInstance")


def parse(record: type[Record], response: Any) -> Record:
    """Ignores unknown fields, which a newer daemon may add."""
    return record(**{it.name: response[it.name] for it in fields(record) if it.name in response})


def parse_status(response: Any) -> SendStatus:
    status = parse(SendStatus, response)
    status.recipients = [parse(Recipient, it) for it in response.get("recipients", [])]
    return status


def encode(body: object) -> bytes:
    if isinstance(body, bytes | bytearray | memoryview):
        return bytes(body)
    if isinstance(body, str):
        return body.encode()
    raise TypeError(f"a body must be bytes or str, not {type(body).__name__}; use json.dumps for objects")


def reason_text(reason: object) -> str:
    try:
        return str(reason)[:REASON_MAX_CHARS].encode(errors="replace").decode()
    except Exception:
        return object.__repr__(reason)
