//! The codes of this crate's errors, with their meanings and remedies.

use overlane_core::catalogue::{Entry, RANDOM, entry};

const DELEGATE: &str = "run `{overlane} key request`, then `overlane key delegate REQUEST` where the account key is, \
     then `{overlane} key accept DELEGATION`";

/// The codes of a dependency that the command line does not name.
pub use overlane_delivery::codes::ENTRIES as DELIVERY;
#[cfg(feature = "postgres")]
pub use overlane_storage_postgres::codes::ENTRIES as POSTGRES;

#[cfg(not(feature = "postgres"))]
pub const POSTGRES: &[Entry] = &[];

pub const ENTRIES: &[Entry] = &[
    entry(
        "api/bad_destination",
        "The text is not a contact name, a published name, a DID or a unique prefix of one, a did:key or a peer ID.",
        "use a name from `{overlane} contact list` or `{overlane} member list`, or an identifier that `overlane id` prints on the other node",
    ),
    entry(
        "backup/clock_behind",
        "This machine's clock is more than 5 minutes behind the time of the backup. A restore needs the correct time to refuse replays.",
        "set the clock, then restore again",
    ),
    entry(
        "backup/denied",
        "This user may not read the backup.",
        "give the backup to the user who will run the node with `chown -R`, in a directory that this user can enter",
    ),
    entry(
        "backup/interrupted",
        "The node stopped during the backup, or gave up on a destination that took no data for 20 seconds. Nothing was kept.",
        "back up again; for a destination that stalls, stop the node first",
    ),
    entry(
        "backup/is_copy",
        "The directory is a backup. A node cannot run in it directly.",
        "restore it into a new directory with `overlane --home DIR restore BACKUP`",
    ),
    entry(
        "backup/no_place",
        "The backup cannot be created or written. Nothing was kept.",
        "choose a new path inside a writable directory with enough free space; unlike the HTTP API, \
         `{overlane} backup DIR` also writes outside the node's sandbox",
    ),
    entry(
        "backup/not_ripe",
        "Version 0.1.0 restored this home recently. Starting now could admit messages from after the \
         backup a second time.",
        "start the node after the time given in the error, or restore the backup again with this \
         version, which needs no wait",
    ),
    entry(
        "backup/not_whole",
        "The backup is incomplete or has been modified. An interrupted backup has no backup.json.",
        "use another backup",
    ),
    entry(
        "backup/there",
        "The target of the backup or restore already exists.",
        "choose a directory that does not exist yet",
    ),
    entry(
        "cli/ice_servers",
        "An entry in `ice.servers` is invalid.",
        "list at most three servers, as stun:HOST:PORT or turn:HOST:PORT; TURN servers need a \
         username and a credential",
    ),
    entry(
        "cli/read",
        "An input file cannot be read.",
        "check its path and permissions",
    ),
    entry(
        "contact/ambiguous",
        "The prefix matches the DIDs of several contacts or peers.",
        "type more digits, or use a contact name",
    ),
    entry(
        "contact/bad_name",
        "A contact name has 1 to 32 letters, digits or the characters - _ . @, and starts with a letter or digit.",
        "choose another name; to add a contact, put the name first: `{overlane} contact add NAME DID-OR-TICKET`",
    ),
    entry(
        "contact/bad_tag",
        "A tag has 1 to 32 letters, digits or the characters - _ . @, and starts with a letter or digit.",
        "choose another tag; `send` takes one, and other commands take several as separate arguments",
    ),
    entry(
        "contact/blocked",
        "A blocked account cannot be invited to a group.",
        "unblock it first: `{overlane} contact unblock PEER`",
    ),
    entry(
        "contact/full",
        "The contact list has reached its limit, which includes blocked accounts.",
        "remove or unblock some entries; `accept = \"contacts\"` refuses all strangers without listing them",
    ),
    entry(
        "contact/name_in_use",
        "A member of the team has this name, or one that looks like it.",
        "a member that has joined needs no new ticket; for another node, choose another name, or first free it with `{overlane} member rename MEMBER NAME` or `{overlane} member remove MEMBER`",
    ),
    entry(
        "contact/name_moved",
        "The owner has given this published name to another account than the one that this node knew by it.",
        "if that is expected, as for a replaced laptop, run `{overlane} member accept NAME`",
    ),
    entry(
        "contact/name_taken",
        "Another account has this name. Names ignore case.",
        "choose another name, or free this one with `{overlane} contact remove NAME`",
    ),
    entry(
        "contact/names_off",
        "The owner does not publish its members' names.",
        "run `{overlane} config set overlay.names true` and restart the node; `{overlane} contact add NAME DID` gives a local name",
    ),
    entry(
        "contact/not_joined",
        "The ticket's node is in another network. Adding a contact does not move this node there, so messages to it would wait in vain.",
        "run `{overlane} join TICKET` first; to save only the name, give the DID, or add --no-join",
    ),
    entry(
        "contact/only_published",
        "Access is granted only to a contact or an address, because the owner chooses published names.",
        "make it a contact with `{overlane} contact add NAME NAME`, or give its DID",
    ),
    entry(
        "contact/own",
        "The identifier or ticket belongs to this node.",
        "use what `overlane id` prints on the other node, or a ticket from `overlane invite` there",
    ),
    entry(
        "contact/too_many_tags",
        "A contact or an invitation has at most 16 tags.",
        "use fewer tags, or remove some with `{overlane} contact untag PEER TAG`",
    ),
    entry(
        "contact/unpublishable",
        "A published name cannot be `self`, or four or more hexadecimal digits.",
        "choose another name, or add a surname",
    ),
    entry(
        "contact/unreadable",
        "contacts.json is damaged or was written by a later release. The node does not start without it, because that would lift every block.",
        "correct the file or copy it from a backup; moving it away discards all names and blocks",
    ),
    entry(
        "home/account_kind",
        "An Ed25519 account key cannot be kept off its node, because the node needs it to decrypt \
         messages.",
        "create an account that can be delegated with `overlane --home DIR init --kind secp256k1`",
    ),
    entry(
        "home/already_initialised",
        "This home directory already has an account. Its key is never overwritten.",
        "show the account with `{overlane} id`; for a second node, choose another directory with \
         --home",
    ),
    entry(
        "home/config",
        "config.toml is invalid at the reported line.",
        "correct the line, or remove it to use the default; `{overlane} config check` lists all \
         errors",
    ),
    entry(
        "home/config_mode",
        "config.toml contains a TURN credential or a database password, and is accessible to other users.",
        "run `chmod 600` on the file, and change the credential if someone may have read it; if the file is \
         mounted, move the credential to OVERLANE_ICE_SERVERS or OVERLANE_POSTGRES_URL",
    ),
    entry(
        "home/delegated",
        "The command needs the account key, but this home has only a delegated key.",
        "run the command in the home that has the account key",
    ),
    entry(
        "home/folder_open",
        "The home directory belongs to another user or is world-writable, so others could replace \
         its files.",
        "run the command as its owner, which for the system service is `sudo -u overlane`; if it is \
         world-writable and nobody has tampered with it, run `chmod 700` on it; on a volume whose mode you \
         cannot change, set OVERLANE_HOME to a subdirectory",
    ),
    entry(
        "home/in_use",
        "Another process is using this home directory.",
        "stop the node with `{overlane} stop` or wait for the other command to end, or choose \
         another directory with --home",
    ),
    entry(
        "home/io",
        "A file in the home directory could not be read or written.",
        "check that the directory exists and belongs to you, and that its disk has free space",
    ),
    entry(
        "home/key_invalid",
        "The key file does not contain a valid key pair.",
        "restore a backup with `overlane --home DIR restore BACKUP`; the account cannot be \
         recovered without a copy of its key",
    ),
    entry(
        "home/queues_undecryptable",
        "The queue store is encrypted, and the home's key file was replaced by another key.",
        "put the earlier key file back; to discard the queued messages instead, delete the folder \
         `queues` in the home and run `{overlane} store repair queues`",
    ),
    entry(
        "home/key_locked",
        "The account key is encrypted, and no passphrase or key file was given.",
        "set `key.passphrase_file` or `key.file` in config.toml, or OVERLANE_KEY_PASSPHRASE_FILE \
         in the environment; in a terminal, the command prompts for the passphrase",
    ),
    entry(
        "home/key_mode",
        "The key file is accessible to other users.",
        "run `chmod 600` on the file; if someone may have read the key, create a new account; in a pod, set \
         `fsGroupChangePolicy: OnRootMismatch`, and give a Secret `defaultMode: 0440`",
    ),
    entry(
        "home/key_owner",
        "The key file belongs to another user.",
        "run the command as that user, or change the owner with `chown`",
    ),
    entry(
        "home/key_there",
        "The output file already exists and is never overwritten with a key.",
        "choose a path that does not exist yet",
    ),
    entry(
        "home/key_weak_lock",
        "The passphrase or key file is too short or too long.",
        "use a passphrase of at least 8 bytes, or a key file of at least 32: `head -c 32 \
         /dev/urandom > FILE`",
    ),
    entry(
        "home/key_wrong_lock",
        "The passphrase or key file does not decrypt the account key.",
        "check for typos and stray spaces, and use the secret that the key was sealed with; it \
         cannot be reset",
    ),
    entry(
        "home/lost",
        "The home, its `overlane.lock` or a file of one of its stores was deleted, moved or replaced while the node \
         was running. The node has stopped.",
        "if the home was only moved, start it where it is now: `overlane --home DIR start`; if a copy was put back, \
         first run `{overlane} replay recover --whole-home`; otherwise restore a backup or create a new node",
    ),
    entry(
        "home/not_asked_for",
        "The delegation does not match this home's latest request, or comes from another account.",
        DELEGATE,
    ),
    entry(
        "home/not_delegated",
        "The account key is kept elsewhere and has not delegated to this home yet.",
        DELEGATE,
    ),
    entry(
        "home/not_initialised",
        "This home directory has no node yet.",
        "create and run one with `{overlane} start`, or only create it with `{overlane} init`",
    ),
    entry(
        "home/not_resumed",
        "The restore is confirmed, but the running node did not resume within 10 seconds, so it still serves nobody.",
        "it resumes when it responds again; check with `{overlane} doctor`, or restart it",
    ),
    entry(
        "home/nowhere",
        "There is no default home directory, because neither XDG_DATA_HOME nor HOME is set.",
        "pass --home DIR, or set OVERLANE_HOME",
    ),
    entry(
        "home/own_account",
        "This home has the account key itself and needs no delegation.",
        "to run a node without the account key, create its home with `overlane --home DIR init \
         --delegated-by DID-KEY`",
    ),
    entry(
        "home/random",
        "The system's random number generator failed while creating a key.",
        RANDOM,
    ),
    entry(
        "home/restore_unfinished",
        "A restore into this home was interrupted, or is still running.",
        "repeat it with `{overlane} restore DIR`, where DIR is the backup",
    ),
    entry(
        "home/setting",
        "An environment variable or flag has an invalid configuration key or value.",
        "correct or remove it; `overlane config explain KEY` shows the allowed values",
    ),
    entry(
        "home/socket_path_too_long",
        "The path of the API socket exceeds the system's limit.",
        "choose a shorter home directory with --home",
    ),
    entry(
        "inbox/store_unreadable",
        "The mail store cannot be read. Mail that other nodes hold for this node is not affected.",
        "check the permissions of the home's `inbox` directory, then run `{overlane} store verify`",
    ),
    entry(
        "key/bad_export",
        "The data given to a tab's `importIdentity` is not an exported identity that this version can read.",
        "use the unmodified bytes from `exportIdentity`; a daemon's key does not import into a tab",
    ),
    entry(
        "key/exists",
        "A tab's node of this name has another identity. Nothing was imported.",
        "import under another name, or call `deleteNode` first, which discards that identity and its messages",
    ),
    entry(
        "key/secret_mode",
        "The passphrase file or key file is readable by other users.",
        "run `chmod 600` on the file, or give its Secret `defaultMode: 0440`; if someone may have \
         read it, change the secret with \
         `{overlane} key seal --passphrase-file FILE`",
    ),
    entry(
        "node/broken",
        "The node stopped unexpectedly. Committed data is intact.",
        "check its log for the cause, then restart it with `{overlane} run`",
    ),
    entry(
        "node/delegated",
        "The node cannot rotate its signing key, because the account key is kept elsewhere.",
        DELEGATE,
    ),
    entry(
        "node/delegating_full",
        "Too many namespaces use their own replay protection.",
        "combine several message types in one namespace",
    ),
    entry(
        "node/delegation",
        "The delegation's lifetime is invalid.",
        "choose a lifetime of at most 30 days",
    ),
    entry(
        "node/listen",
        "The node cannot listen on the address.",
        "set `listen` in config.toml to an address of this machine, or use `{overlane} run \
         --listen 127.0.0.1:0`",
    ),
    entry(
        "node/listen_in_use",
        "Another program is already listening on the address.",
        "stop it, or choose another port; `{overlane} run --listen 127.0.0.1:0` picks a free one",
    ),
    entry(
        "node/no_account",
        "The node was built without an account.",
        "start it with `Node::open`, or call `NodeBuilder::account`",
    ),
    entry(
        "node/no_home",
        "A program asked its node to serve the local API, but the node has no home directory for the socket.",
        "create the builder with `NodeBuilder::open`",
    ),
    entry(
        "node/other_account",
        "The delegation belongs to another account or network, or this node has its own account \
         key.",
        "request a delegation from this node's account with `{overlane} key request`; if the \
         account key is here, use `{overlane} key rotate`",
    ),
    entry(
        "node/peers_full",
        "The node already has the maximum of 64 configured peers.",
        "remove one with `{overlane} peer drop URL`",
    ),
    entry(
        "node/random",
        "The system's random number generator failed.",
        RANDOM,
    ),
    entry(
        "node/suspended",
        "The page was cached, or another tab took over its node, while a request waited for its reply.",
        "repeat the request if that is safe: a consumer may have handled it",
    ),
    entry(
        "node/thread",
        "A thread could not be started.",
        "check the process and memory limits of the service or container that runs the node",
    ),
    entry(
        "postgres/autovacuum_off",
        "The server does not vacuum by itself, so the node's tables grow and slow down.",
        "set autovacuum = on and track_counts = on in the server's configuration, or schedule VACUUM",
    ),
    entry(
        "postgres/home_has_data",
        "A database is configured, but the home has embedded stores that the database knows nothing of.",
        "move the data with `{overlane} store migrate --to postgres`, or unset `postgres.url`",
    ),
    entry(
        "postgres/long_transaction",
        "An old transaction keeps the server from removing the rows of handled messages, so receiving in SQL gets ever slower.",
        "end that transaction; idle_in_transaction_session_timeout for its role prevents a forgotten one",
    ),
    entry(
        "postgres/not_drained",
        "Messages wait in the tables of the SQL functions, which embedded stores do not have.",
        "run the node until the workers have acknowledged every message, parked ones too, and it has taken every send",
    ),
    entry(
        "postgres/not_empty",
        "A node of this identity has already used the database, so a migration would overwrite its data.",
        "migrate into a new database; if that node sent or received anything, run `{overlane} replay recover` first",
    ),
    entry(
        "postgres/plaintext",
        "TLS failed and sslmode=prefer allows plaintext, so messages cross the network to the database unencrypted.",
        "correct the cause, and set sslmode=verify-full in `postgres.url`",
    ),
    entry(
        "postgres/possibly_restored",
        "The node could not prove that the database has every commit, so it refuses what it may have admitted before, and has revoked open invitations.",
        "if the database was restored, see docs/guides/backups.md for what is lost; a home on a persistent volume avoids this after a mere restart",
    ),
    entry(
        "postgres/unsupported",
        "The command works only on embedded stores, or this program was built without PostgreSQL support.",
        "back up and restore the database with PostgreSQL's tools, and copy the home's key and config.toml; see docs/guides/postgres.md",
    ),
    entry(
        "postgres/url_missing",
        "This home keeps its data in PostgreSQL. On new embedded stores the node could admit messages twice.",
        "set `postgres.url` in config.toml, or OVERLANE_POSTGRES_URL in the environment; do not delete replay.marker",
    ),
    entry(
        "refs/other_node",
        "A different node answers at the ticket's address.",
        "ask the ticket's owner for the current URL, run `{overlane} peer add URL`, and fetch \
         again",
    ),
    entry(
        "refs/store_unreadable",
        "The reference store cannot be read.",
        "check the permissions of the home's `references` directory, then run `{overlane} store verify`",
    ),
    entry(
        "share/bad_manifest",
        "The folder's list of files is malformed, too large or contains an unsafe path. Nothing was written.",
        "ask the owner to share the folder again with a current version of Overlane",
    ),
    entry(
        "share/exists",
        "The output path already exists.",
        "choose another path with `{overlane} fetch TICKET -o PATH`",
    ),
    entry(
        "share/folder_too_large",
        "The folder has too many entries, or a path in it is too long or too deep.",
        "share its subfolders separately, or pack it into an archive and share that",
    ),
    entry(
        "share/io",
        "A file could not be read or written.",
        "check the path, its permissions and the free disk space",
    ),
    entry(
        "share/no_file",
        "The path is not a regular file or a folder, or the folder contains a node's home.",
        "share a regular file, or a folder that contains no home",
    ),
    entry(
        "share/no_room",
        "The node cannot read the content in place, and a copy would take over half of the free space in its home.",
        "move the content to a directory that the node can read, such as /srv, or free disk space",
    ),
    entry(
        "share/not_a_file",
        "The ticket refers to a service that is not a shared file.",
        "ask the owner for a ticket from `overlane share FILE`",
    ),
    entry(
        "share/not_shared",
        "Only the node that shares a file or folder can print its ticket.",
        "choose a reference that `{overlane} ref list` shows as shared",
    ),
    entry(
        "share/unreadable",
        "The node cannot read the file to share.",
        "check that the file exists and is readable; unlike the HTTP API, `{overlane} share PATH` \
         also reads outside the node's sandbox",
    ),
    entry(
        "share/wrong_hash",
        "The downloaded data does not match its hash. A partial file or folder has been removed.",
        "fetch it again; if this persists, ask the owner to share the file again",
    ),
    entry(
        "sql/not_stored",
        "Moving a large message into SQL failed. It stays in the receive queue, and its sender's later ones wait unless it is parked.",
        "remove the limit that the message names, then use `{overlane} queue retry ID`; `{overlane} queue park ID` lets later messages pass it",
    ),
];
