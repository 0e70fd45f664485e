//! Errors of sealed messages, encrypted sessions, held mail and signed statements.

use super::remedies::CLOCKS;
use super::{Entry, NOTHING, THEIRS, entry};

pub(super) const ENTRIES: &[Entry] = &[
    entry("e2e/again", "A session message was received twice.", THEIRS),
    entry(
        "e2e/does_not_open",
        "A session message could not be decrypted.",
        THEIRS,
    ),
    entry(
        "e2e/ended",
        "The encrypted session ended before the message was sent.",
        "send it again, which opens a new session",
    ),
    entry(
        "e2e/handshake",
        "A session handshake does not match the identity of its signer.",
        THEIRS,
    ),
    entry(
        "e2e/malformed",
        "A session message could not be decoded.",
        THEIRS,
    ),
    entry(
        "e2e/no_answer",
        "The other node did not answer the session handshake.",
        "check that it is online with `{overlane} peer ping DID`",
    ),
    entry(
        "e2e/no_key",
        "A peer opened a session, but its encryption key is unknown. Its account is not Ed25519, \
         and its contact card has not been received.",
        "send it an ordinary sealed message first, which fetches its contact card",
    ),
    entry(
        "e2e/paced",
        "A peer exceeded the per-minute rate limit for session handshakes.",
        NOTHING,
    ),
    entry(
        "e2e/too_large",
        "The body exceeds the size limit of a session message.",
        "split it, or send it as an ordinary sealed message",
    ),
    entry(
        "e2e/unasked",
        "A handshake response matches no pending handshake.",
        THEIRS,
    ),
    entry(
        "e2e/unknown_session",
        "A message belongs to a session that was evicted or lost in a restart. The sender is \
         notified and opens a new session.",
        NOTHING,
    ),
    entry(
        "e2e/waiting_full",
        "Too many messages are waiting for a session with this peer.",
        "retry later, and check that the peer is online with `{overlane} peer ping DID`",
    ),
    entry(
        "e2e/weak_key",
        "The peer's public key is a low-order point and cannot secure a session.",
        THEIRS,
    ),
    entry(
        "group/does_not_open",
        "A group post could not be decrypted with the key of its epoch.",
        THEIRS,
    ),
    entry(
        "group/malformed",
        "A group post or roster could not be decoded.",
        THEIRS,
    ),
    entry(
        "group/no_key",
        "A post was written before this member joined or after it left, so the member has no key \
         for it.",
        NOTHING,
    ),
    entry(
        "group/not_a_member",
        "An account that is not a member tried to post to the group or requested its key.",
        "ask the group's owner for an invitation",
    ),
    entry(
        "group/old_revision",
        "A roster was ignored because it is not newer than the current one.",
        NOTHING,
    ),
    entry(
        "group/other_group",
        "A post or roster belongs to a different group.",
        THEIRS,
    ),
    entry(
        "group/over_bound",
        "The group has too many members or hosts, or a post is too long.",
        "split the group or the post; the error states the limit",
    ),
    entry("mail/malformed", "Held mail could not be decoded.", THEIRS),
    entry(
        "mail/not_application",
        "Only messages of the application class can be held for an offline node.",
        "send without --class, or wait until the destination is online",
    ),
    entry(
        "mail/not_sealed",
        "Unencrypted messages are not held for an offline node, because the holders could read \
         them.",
        "send without --plain, or wait until the destination is online",
    ),
    entry(
        "mail/other_transaction",
        "A hold proof does not match the mail that it came with.",
        THEIRS,
    ),
    entry(
        "mail/too_large",
        "The message exceeds 32 KiB, the limit for mail that other nodes hold for an offline \
         destination.",
        "use the outbox (`{overlane} send DID --file FILE --id KEY`), which keeps up to 60 MB \
         until the destination is online; for larger files, use `{overlane} share FILE`",
    ),
    entry(
        "mail/wrong_destination",
        "Mail was deposited in the inbox of the wrong account.",
        THEIRS,
    ),
    entry(
        "seal/does_not_open",
        "A sealed message could not be decrypted. It was encrypted for another key, sender or \
         network, or was modified in transit.",
        "if this node's key or contact card changed recently, ask the sender to send the message \
         again",
    ),
    entry(
        "seal/keys_asked",
        "Too many lookups of encryption keys are in progress. Nothing was sent.",
        "retry when some have finished, or address the destination by its did:key",
    ),
    entry(
        "seal/malformed",
        "A sealed message could not be decoded.",
        THEIRS,
    ),
    entry(
        "seal/no_key",
        "The destination's encryption key is unknown, and neither the destination nor its mail \
         holders supplied it. Nothing was sent.",
        "check the DID for typos and try `{overlane} peer ping DID`; to reach an offline node, \
         use its did:key, which contains the key",
    ),
    entry(
        "seal/not_a_message",
        "The decrypted content is not an application message, or is sealed twice.",
        THEIRS,
    ),
    entry(
        "seal/not_told",
        "A node did not return a valid encryption key when asked.",
        "check that both nodes run compatible versions, or address the destination by its did:key",
    ),
    entry(
        "seal/required",
        "An unencrypted message was admitted and discarded, because this node accepts only sealed \
         messages.",
        "ask the sender to send it without --plain",
    ),
    entry(
        "seal/stopped",
        "The encryption task stopped unexpectedly. Nothing was sent.",
        "send the message again",
    ),
    entry(
        "seal/too_large",
        "The message exceeds the size limit once it is encrypted.",
        "split it, or run `{overlane} share FILE` and send the ticket",
    ),
    entry(
        "seal/weak_key",
        "The destination's encryption key is a low-order point and would protect nothing.",
        "ask its owner to publish a new contact card",
    ),
    entry(
        "statement/bad_signature",
        "A signed statement has an invalid signature.",
        THEIRS,
    ),
    entry(
        "statement/expired",
        "A contact card, hold proof, removal or roster has expired.",
        "check the clocks of both nodes with `date -u`; otherwise its issuer must renew it",
    ),
    entry(
        "statement/from_the_future",
        "A signed statement is dated in the future.",
        CLOCKS,
    ),
    entry(
        "statement/life_too_long",
        "A signed statement has a longer lifetime than the protocol allows.",
        THEIRS,
    ),
];
