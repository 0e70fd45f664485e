//! `run --enrol`: takes an unattended node from an empty directory into its overlay, and then runs it.
//!
//! Invariants: a node that was given a ticket or told to be private never runs before that is saved.
//! Once a node is enrolled, no fault of its ticket keeps it from running.

use std::path::{Path, PathBuf};
use std::{env, fs};

use overlane_core::Fault;
use overlane_runtime::home::{Config, Home, KeyLock, Loss, Sources, recover};
use overlane_runtime::input::{parse_boolean, shortened_name};
use overlane_runtime::membership::MembershipError;

use crate::cli::args::Run;
use crate::cli::explain::CliCode;
use crate::cli::join::{self, NodeTicket};
use crate::cli::output::{Done, Failure, Output, notice};
use crate::cli::tickets::{TICKET_MAX_BYTES, unwrapped};
use crate::cli::{files, identity, keys, peers, run};

/// The home's file with a version and the hash of the ticket that was applied last. Applying that
/// again would undo an operator's `peer drop`. It needs no flush, as every step can be repeated.
const MARKER_FILE: &str = "enrolled";

enum TicketSource {
    Text(String),
    File(PathBuf),
}

pub(in crate::cli) fn serve(home: &Home, mut args: Run, output: &Output) -> Result<Done, Failure> {
    let name = args.name.clone().or_else(|| variable("OVERLANE_NAME"));
    if let Some(short) = name.as_deref().and_then(shortened_name) {
        notice(format_args!(
            "warning: the node's name is too long, and is shortened to {short}"
        ));
        args.name = args.name.and(Some(short));
    }
    if args.enrol.team || is_private_by_environment().unwrap_or(false) {
        let settings = home.team_settings(&args.sources());
        args.set.set.extend(
            settings
                .into_iter()
                .map(|(key, value)| (key.to_owned(), value)),
        );
    }
    // Looked at first, because the secret may appear just after the attempt to read it.
    let lacked_secret = lacks_secret(home, &args);
    let ended = prepare(home, &args, output).and_then(|()| run::run(home, args, output));
    ended.map_err(|failure| match failure.code() {
        "cli/read" if lacked_secret => transient(&failure),
        _ => failure,
    })
}

/// Whether the configuration names a passphrase file, key file or identity file that does not exist.
fn lacks_secret(home: &Home, args: &Run) -> bool {
    home.settings(&args.sources()).is_ok_and(|settings| {
        let key = &settings.config.key;
        key.passphrase_file
            .iter()
            .chain(&key.file)
            .chain(&identity_file())
            .any(|path| !path.exists())
    })
}

/// During a boot, a file may appear later. This exit code has a supervisor try again.
fn transient(failure: &Failure) -> Failure {
    Failure::new(failure.code(), Fault::Unreachable, failure.message())
}

fn usage(message: impl Into<String>) -> Failure {
    Failure::of(CliCode::Usage, message)
}

fn prepare(home: &Home, args: &Run, output: &Output) -> Result<(), Failure> {
    let sources = args.sources();
    if !home.is_initialised()? {
        create(home, &home.settings(&sources)?.config)?;
    } else if let Some(file) = identity_file() {
        check_identity(home, &file, &home.settings(&sources)?.config)?;
    }
    let recorded = home.record_settings(&sources);
    let settings = home.settings(&sources)?;
    if let Err(error) = recorded {
        notice(format_args!(
            "warning: the settings are not recorded, so other commands and backups lack them: {error}"
        ));
    }
    let key = &settings.config.key;
    if (key.file.is_some() || key.passphrase_file.is_some())
        && matches!(home.configured_key_lock(key), Ok(KeyLock::Open))
    {
        notice(format_args!(
            "warning: the key is not encrypted with the configured secret; see `{} key seal --help`",
            output.overlane
        ));
    }
    enrol(home, args, output)?;
    refuse_open(home, args)?;
    // The account may have run on a volume that is gone, and its old messages must not be admitted again.
    let has_stores = home.store_path().exists()
        || settings.config.postgres_url.is_some()
        || home.is_in_postgres()?;
    if identity_file().is_some() && !has_stores {
        recover(home, Loss::ReplayStore)?;
    }
    Ok(())
}

fn identity_file() -> Option<PathBuf> {
    variable("OVERLANE_IDENTITY_FILE")
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

/// Warns unless `file` has the home's account, which is never replaced.
fn check_identity(home: &Home, file: &Path, config: &Config) -> Result<(), Failure> {
    let own = home.account_key()?.0.did();
    let cause = match identity::configured_lock(config).and_then(|lock| keys::exported(file, &lock))
    {
        Ok(account) if account.did() == own => return Ok(()),
        Ok(account) => format!(
            "it has the account {}, which needs an empty home",
            account.did()
        ),
        Err(failure) => failure.message().to_owned(),
    };
    notice(format_args!(
        "warning: the node keeps its account {own}, and ignores OVERLANE_IDENTITY_FILE: {cause}"
    ));
    Ok(())
}

fn create(home: &Home, config: &Config) -> Result<(), Failure> {
    identity::refuse_orphaned_stores(home)?;
    let key_lock = identity::configured_lock(config)?;
    match identity_file() {
        // The fence follows the enrolment, which takes a home with stores for one that has run.
        Some(file) => home.init_imported(&keys::exported(&file, &key_lock)?, &key_lock, false)?,
        None => home.init_founder(&identity::new_account()?, &Config::default(), &key_lock)?,
    }
    Ok(())
}

/// Whether the node is in a private overlay that its operator has chosen.
fn is_private(home: &Home, args: &Run) -> Result<bool, Failure> {
    let settings = home.settings(&args.sources())?;
    let is_chosen = settings.config.overlay_owner.is_some() || !home.is_founder();
    let membership = home.membership(&settings)?;
    Ok(membership
        .is_some_and(|membership| !membership.is_closed() && (is_chosen || !membership.is_alone())))
}

/// Stops a node that would be open, or alone, although it was meant to be in a private overlay.
fn refuse_open(home: &Home, args: &Run) -> Result<(), Failure> {
    let is_first_boot = !home.store_path().exists() && !home.is_in_postgres()?;
    let misspelt = env::vars_os().find_map(|(name, _)| {
        let name = name.to_string_lossy();
        Sources::misspelt_enrolment(&name)
            .map(|meant| format!("{name:?} is not a known variable; did you mean {meant}?"))
    });
    let cause = match misspelt {
        Some(cause) if is_first_boot || args.enrol.require_private => cause,
        _ if args.enrol.require_private => {
            "it has neither OVERLANE_PRIVATE=true nor a private overlay's ticket".to_owned()
        }
        _ => return Ok(()),
    };
    if is_private(home, args)? {
        return Ok(());
    }
    let remedy = "correct the environment; its file needs plain NAME=VALUE lines, without `export` or a byte-order mark";
    Err(usage(format!(
        "the node would not be in its private overlay: {cause}"
    ))
    .with_remedy(remedy))
}

fn enrol(home: &Home, args: &Run, output: &Output) -> Result<(), Failure> {
    let owns = args.enrol.team || is_private_by_environment()?;
    if owns && args.open {
        return Err(usage("a node is either open or owns a private overlay")
            .with_remedy("remove --open, or OVERLANE_PRIVATE"));
    }
    let source = TicketSource::of(args, owns)?;
    if !owns && source.is_none() {
        return Ok(());
    }
    let settings = home.settings(&args.sources())?;
    let is_private = is_private(home, args)?;
    let Some(source) = source else {
        // After a recovery the founder is an ordinary member, and must still start.
        if !is_private {
            home.make_private(&settings)?;
        }
        return Ok(());
    };
    if owns {
        return Err(
            usage("a node either owns a private overlay or joins with a ticket")
                .with_remedy("remove the ticket, or --team and OVERLANE_PRIVATE"),
        );
    }
    let marker_path = home.dir().join(MARKER_FILE);
    let applied = source.read().and_then(|text| {
        let ticket = NodeTicket::parse(&text)?;
        let marker = format!("1 {}\n", blake3::hash(text.as_bytes()));
        let is_applied = fs::read_to_string(&marker_path).is_ok_and(|saved| saved == marker)
            && (ticket.invitation.is_none() || home.membership_path().exists());
        if !is_applied {
            apply(home, &ticket, args, output)?;
            if let Err(error) = fs::write(&marker_path, marker) {
                notice(format_args!(
                    "warning: cannot record the enrolment: {error}"
                ));
            }
        }
        Ok(())
    });
    let is_enrolled = marker_path.exists() || (is_private && home.store_path().exists());
    match applied {
        Err(failure) if is_enrolled => {
            let cause = failure.message();
            notice(format_args!(
                "warning: the node is enrolled already, and ignores its ticket: {cause}"
            ));
            Ok(())
        }
        applied => applied,
    }
}

fn apply(home: &Home, ticket: &NodeTicket, args: &Run, output: &Output) -> Result<(), Failure> {
    // A node that has never run can still take the ticket's network.
    if !home.store_path().exists() && !home.membership_path().exists() {
        home.set_config("network", &ticket.node.network.0.to_string())?;
    }
    join::check(home, &ticket.node)?;
    let url = ticket.url()?;
    let settings = home.settings(&args.sources())?;
    if args.open {
        ticket.require_open()?;
    }
    if let Some(invitation) = &ticket.invitation {
        // The clock may not be set yet, so the issuer alone judges the expiry.
        home.accept_invitation_at(invitation, &settings, 0)?;
    } else if home
        .membership(&settings)?
        .is_some_and(|membership| membership.is_alone())
    {
        return Err(MembershipError::Closed.into());
    }
    if !ticket.is_for_server() {
        peers::add_without_daemon(home, &url)?;
    }
    if ticket.invitation.is_none() {
        join::save_name(home, &ticket.node, false, output);
    }
    Ok(())
}

fn variable(name: &str) -> Option<String> {
    env::var_os(name).map(|value| value.to_string_lossy().trim().to_owned())
}

fn is_private_by_environment() -> Result<bool, Failure> {
    let text = variable("OVERLANE_PRIVATE").filter(|text| !text.is_empty());
    text.map_or(Ok(false), |text| parse_boolean(&text))
        .map_err(|_| {
            usage("OVERLANE_PRIVATE must be true or false")
                .with_remedy("correct it; a comment needs a line of its own")
        })
}

impl TicketSource {
    /// An empty variable is a template that was not filled in, unless another setting takes its place.
    fn of(args: &Run, owns: bool) -> Result<Option<Self>, Failure> {
        if let Some(text) = &args.enrol.ticket {
            return Ok(Some(Self::Text(text.clone())));
        }
        let variables = ["OVERLANE_TICKET", "OVERLANE_TICKET_FILE"].map(variable);
        let is_expected = !owns && variables.iter().any(Option::is_some);
        match variables.map(|value| value.filter(|value| !value.is_empty())) {
            [Some(_), Some(_)] => Err(usage(
                "set only one of OVERLANE_TICKET and OVERLANE_TICKET_FILE",
            )),
            [Some(text), None] => Ok(Some(Self::Text(text))),
            [None, Some(path)] => Ok(Some(Self::File(path.into()))),
            [None, None] => Ok(is_expected.then(|| Self::Text(String::new()))),
        }
    }

    fn read(&self) -> Result<String, Failure> {
        match self {
            Self::Text(text) if text.is_empty() => Err(usage("the ticket is empty").with_remedy(
                "fill in OVERLANE_TICKET or OVERLANE_TICKET_FILE, or unset both to found a team",
            )),
            Self::Text(text) => Ok(unwrapped(text)),
            Self::File(path) => read_file(path).map_err(|failure| transient(&failure)),
        }
    }
}

fn read_file(path: &Path) -> Result<String, Failure> {
    let ticket = unwrapped(&files::read_text(path, TICKET_MAX_BYTES)?);
    if ticket.is_empty() {
        let message = format!("the ticket file {} is empty", path.display());
        return Err(Failure::new("cli/read", Fault::Usage, message));
    }
    Ok(ticket)
}
