//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, NOTHING, entry};

const NEW_INVITATION: &str = "ask the overlay's owner for a new ticket from `overlane invite`, then run `{overlane} join TICKET`";

pub const ENTRIES: &[Entry] = &[
    entry(
        "inbox/holding_off",
        "A node declined to hold mail, because its operator set `inbox.hold = \"off\"`. The recipient's other holders are still asked.",
        "no action needed if another node holds the mail; otherwise the outbox keeps the message until the recipient is online",
    ),
    entry(
        "overlay/already_joined",
        "The node belongs to a different private overlay from the one in the invitation or `overlay.owner`. A node is in one overlay at a time.",
        "use another home with --home, or stop the node and run `{overlane} member leave`",
    ),
    entry(
        "overlay/bad_terms",
        "The invitation's lifetime or number of uses is out of range.",
        "give --expires between 1s and 365d, and --uses between 1 and 1024",
    ),
    entry(
        "overlay/forged_roster",
        "A member sent a roster that the overlay's owner did not sign. It was ignored.",
        "tell the owner, who can remove that member",
    ),
    entry(
        "overlay/full",
        "The private overlay has reached its member limit. The invitation was not used up.",
        "ask the owner to remove a member with `overlane member remove DID`",
    ),
    entry(
        "overlay/invitation_expired",
        "The invitation's lifetime has passed.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_revoked",
        "The owner revoked the invitation, removed an account that it admitted, or was restored from a backup.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_used",
        "The invitation has already admitted as many accounts as it allows.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/is_owner",
        "An overlay cannot exist without its owner.",
        "to run an open node as well, create another home with `overlane --home DIR init`",
    ),
    entry(
        "overlay/not_member",
        "One node is in a private overlay and the named account is not a member of it. Its links, messages and mail are refused.",
        "the overlay's owner runs `overlane invite`, and the named account runs `overlane join TICKET`",
    ),
    entry(
        "overlay/not_owner",
        "Only the owner of a private overlay can invite, revoke and remove.",
        "run the command on the owner's node; `{overlane} member list` shows the owner",
    ),
    entry(
        "overlay/not_private",
        "The node is in an open network, which has no members. Its tickets do not expire and anyone can use them.",
        "create a private overlay in a new home with `overlane --home DIR init --private`",
    ),
    entry(
        "overlay/not_saved",
        "The home's `membership` file or `config.toml` could not be written, so the change was not made.",
        "free disk space or correct the permissions, then repeat the command",
    ),
    entry(
        "overlay/other_overlay",
        "The two nodes belong to different private overlays.",
        "stop dialling that node with `{overlane} peer drop URL`, or join its overlay from another home",
    ),
    entry(
        "overlay/removed",
        "The overlay's owner removed the named account. Its links, messages and mail are refused.",
        "the account needs a ticket that the owner issues after the removal; or its operator can make it an open node with `overlane stop`, then `overlane member leave`",
    ),
    entry(
        "overlay/too_many_invitations",
        "The owner has reached the limit of unused invitations.",
        "list them with `{overlane} member list`, and revoke one with `{overlane} member revoke ID`",
    ),
    entry(
        "overlay/unavailable",
        "The owner's node could not sign or save an admission. The invitation was not used up.",
        "ask the owner to run `overlane doctor`; this node keeps dialling",
    ),
    entry(
        "overlay/unknown_invitation",
        "The owner has no invitation with that id. It may have been revoked already.",
        "see the ids with `{overlane} member list`",
    ),
    entry(
        "overlay/unknown_member",
        "The account was never admitted to this overlay.",
        "see the members with `{overlane} member list`",
    ),
    entry(
        "overlay/unreadable",
        "The home's `membership` file is damaged, is from a newer release, or is for another account or network. The node does not start, so that it never runs as an open node.",
        "correct `network` or upgrade if the message says so; if the file is damaged, check that config.toml sets overlay.owner and move the file away: the node refetches the roster from a member, and until then does not know of removals",
    ),
    entry(
        "policy/broken",
        "A policy hook of the embedding program panicked, which counts as a rejection.",
        "fix the hook; the node's log shows the link, message or mail that caused the panic",
    ),
    entry(
        "policy/refused_link",
        "The node's policy does not allow a link with this account.",
        NOTHING,
    ),
    entry(
        "policy/refused_mail",
        "The node's policy does not allow holding this mail.",
        NOTHING,
    ),
    entry(
        "policy/refused_message",
        "The node's policy rejected the message. The replay window is unchanged, so the message \
         can be admitted later.",
        NOTHING,
    ),
    entry(
        "policy/refused_sender",
        "This node refused a message because its sender is blocked, or is not a contact while `accept` is \"contacts\". The sender was notified.",
        "to accept that sender, use `{overlane} contact add NAME DID` or `{overlane} contact unblock DID`",
    ),
    entry(
        "relay/declined",
        "A node did not forward a message, because of its `relay` settings. The sender sees `route/congested` and dials the destination directly.",
        "no action needed if the direct link opens; otherwise add the destination, or a node that relays, with `{overlane} peer add URL`",
    ),
    entry(
        "ticket/no_url",
        "This node has no URL that others could use to join.",
        "provide one with `{overlane} invite --url URL`",
    ),
    entry(
        "ticket/other_network",
        "The ticket belongs to a different network.",
        "use a node on that network, or create one with `overlane --home DIR init --network \
         NUMBER`",
    ),
    entry(
        "ticket/own",
        "The ticket was issued by this node.",
        "run `overlane join TICKET` on the other node",
    ),
];
