//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, NOTHING, entry};

const NEW_INVITATION: &str = "ask the overlay's owner or an administrator for a new ticket from `overlane invite`, then run `{overlane} join TICKET`";

pub const ENTRIES: &[Entry] = &[
    entry(
        "inbox/holding_off",
        "A node declined to hold mail, because its operator set `inbox.hold = \"off\"`. The recipient's other holders are still asked.",
        "no action needed if another node holds the mail; otherwise the outbox keeps the message until the recipient is online",
    ),
    entry(
        "overlay/already_joined",
        "The node belongs to a different private overlay from the one in the invitation or `overlay.owner`, or it belongs to one and was told to be open. A node is in one overlay at a time.",
        "use another home with --home, or run `{overlane} stop`, `{overlane} member leave` and this command again; an owner with members cannot leave",
    ),
    entry(
        "overlay/already_owner",
        "A recovery moves the overlay to another account, and this node is the owner.",
        "run `overlane member recover FILE` on another member's node; a stolen account key cannot be made safe again",
    ),
    entry(
        "overlay/backlog",
        "An administrator's roster is full of changes that the owner has not signed yet. The change was not made.",
        "start the owner's node, or use another administrator",
    ),
    entry(
        "overlay/bad_terms",
        "The invitation's lifetime or number of uses is out of range.",
        "give --expires between 1s and 365d, and --uses between 1 and 1024",
    ),
    entry(
        "overlay/closed",
        "The ticket or the option needs an open node, and this one is closed. A node is open only if the setting `open` is true, because anyone who knows a URL in its network can then send to it.",
        "use a team's ticket from `overlane invite` or `Node::invite`; or open the node with `{overlane} stop` and `{overlane} start --open`, or with OVERLANE_OPEN=1 for a service",
    ),
    entry(
        "overlay/forged_roster",
        "A member sent a roster that neither the overlay's owner nor a known administrator signed. It was ignored.",
        "tell the owner, who can remove that member",
    ),
    entry(
        "overlay/full",
        "The private overlay has reached its member limit. The invitation was not used up.",
        "if this node owns or administers the overlay, make room with `{overlane} member remove DID`; otherwise ask the owner",
    ),
    entry(
        "overlay/invitation_expired",
        "The invitation's lifetime has passed.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_revoked",
        "The invitation was revoked, an account that it admitted was removed, or its issuer was dismissed or restored from a backup.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/invitation_used",
        "The invitation has already admitted as many accounts as it allows.",
        NEW_INVITATION,
    ),
    entry(
        "overlay/is_owner",
        "An overlay cannot exist without its owner. The owner can leave only when it has removed every other member, and has confirmed any restore.",
        "to run an open node as well, create another home with `overlane --home DIR init`",
    ),
    entry(
        "overlay/mail_not_discarded",
        "A readmission was to discard the member's mail, but a server did not answer or this node's mail store has failed. The account stays removed, so that no server releases its mail.",
        "start the server, check this node's links with `{overlane} doctor`, and repeat the command",
    ),
    entry(
        "overlay/no_recovery_key",
        "The owner created no recovery key, or this node has been offline since it did.",
        "link this node to another member, or recover on one; without a recovery key, restore the owner from a backup or create a new overlay",
    ),
    entry(
        "overlay/not_member",
        "One node is in a private overlay and the named account is not a member of it. Its links, messages and mail are refused.",
        "the named account needs a ticket from `overlane invite`; if it is this node, then run `{overlane} join TICKET`",
    ),
    entry(
        "overlay/not_owner",
        "Only the owner and the administrators of a private overlay can invite, revoke and remove. Only the owner can change administrators.",
        "run the command on the owner's node; `{overlane} member list` shows the owner",
    ),
    entry(
        "overlay/not_private",
        "The node is in no private overlay, so it has no members and no invitations. It is open, or it has left its overlay, or its key was imported.",
        "to found a team, run `{overlane} stop` and `{overlane} start --team`; to join one, run `{overlane} join TICKET`",
    ),
    entry(
        "overlay/not_saved",
        "The home's `membership` file or `config.toml` could not be written, so the change was not made.",
        "free disk space or correct the permissions, then repeat the command",
    ),
    entry(
        "overlay/other_overlay",
        "The two nodes belong to different private overlays. Each new node founds its own.",
        "stop dialling that node with `{overlane} peer drop URL`; or ask its overlay's owner for a ticket from `overlane invite`, and run `{overlane} join TICKET`",
    ),
    entry(
        "overlay/other_recovery_key",
        "Two members trust different recovery keys, each the first that it saw. The owner made a second one after a restore, or its key is stolen.",
        "compare `{overlane} member list` with `overlane member list` on the other node; on the node with the wrong key, move the `membership` file away and restart it linked to a member with the right one",
    ),
    entry(
        "overlay/recovery_key_exists",
        "An overlay's recovery key is final, so that a thief with the owner's key cannot replace it.",
        "keep the existing key; if it is lost or exposed, create a new overlay",
    ),
    entry(
        "overlay/removed",
        "The overlay's owner or an administrator removed the named account. Its links, messages and mail are refused.",
        "if this node owns or administers the overlay, `{overlane} member readmit DID` undoes the removal; otherwise ask the owner for that, or for a new ticket; if this node is the removed one, `{overlane} doctor` says how to leave",
    ),
    entry(
        "overlay/too_many_admins",
        "The overlay has reached its limit of administrators.",
        "dismiss one with `{overlane} member dismiss DID`",
    ),
    entry(
        "overlay/too_many_invitations",
        "This node has reached the limit of unused invitations.",
        "list them with `{overlane} member list`, and revoke one with `{overlane} member revoke ID`",
    ),
    entry(
        "overlay/unavailable",
        "The inviting node could not sign or save an admission. The invitation was not used up.",
        "ask its operator to run `overlane doctor` there; this node keeps dialling",
    ),
    entry(
        "overlay/unknown_admin",
        "The account was never an administrator of this overlay.",
        "see the administrators with `{overlane} member list`",
    ),
    entry(
        "overlay/unknown_invitation",
        "This node has no invitation with that id. It may have been revoked already, or issued by another node.",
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
        "overlay/upgrade_required",
        "Two nodes run releases with different protocols, so they cannot link. Their messages wait in the outbox.",
        "upgrade the node with the older release, which `{overlane} doctor` names; it keeps its membership and its messages",
    ),
    entry(
        "overlay/wrong_recovery_key",
        "The text is not a recovery key, or is another overlay's.",
        "use the file written by `overlane member recovery-key` for this overlay",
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
        "policy/suspended",
        "This node was restored, recovered or imported, so it may have forgotten that access was revoked. Until that is confirmed, it exchanges no messages, posts or calls with other nodes, hands out no mail, and accepts no application's token. Queued messages wait.",
        "review the access that `{overlane} doctor` lists, then run `{overlane} restore --confirm`",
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
