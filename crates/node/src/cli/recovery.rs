//! `member recovery-key | recover`: the offline key that replaces a private overlay's owner.

use std::path::Path;
use std::{fs, io};

use overlane_daemon::api::{RecoverOverlayRequest, RecoveryKeyRequest, counted, operations as op};
use overlane_node::home::Home;
use overlane_node::membership::{MembershipError, RecoveryKey};
use serde_json::json;
use zeroize::Zeroizing;

use super::explain::CliCode;
use super::members::{note_set_aside_mail, report};
use super::output::{Done, Failure, Output, Text, notice};
use super::{files, request};

/// Longer than any recovery key.
const KEY_MAX_BYTES: usize = 1_024;

/// Writes a recovery key to `file` and then registers it, so that no failure registers a lost key.
/// A repeat registers the key that the file holds.
pub(super) fn create(home: &Home, file: &Path, output: &Output) -> Result<Done, Failure> {
    let overlay = report(home)?;
    let owner = overlay.owner.and_then(|it| it.parse().ok());
    let owner = owner.ok_or(MembershipError::NotPrivate)?;
    if overlay.role != "owner" {
        return Err(MembershipError::OwnerOnly(owner).into());
    }
    if file == Path::new(files::STANDARD) || is_inside(file, home.dir())? {
        let message =
            "the recovery key needs a file outside the home, such as on a removable drive";
        return Err(Failure::of(CliCode::RecoveryFile, message));
    }
    let key = match (file.exists(), overlay.recovery_key) {
        (true, _) => read(file).map_err(|it| it.and("name a file that does not exist yet"))?,
        (false, Some(_)) => return Err(MembershipError::RecoveryKeyExists.into()),
        (false, None) => Home::create_recovery_key(file)?,
    };
    let (public_key, file) = (key.anchor().to_string(), file.display().to_string());
    let body = RecoveryKeyRequest {
        public_key: Some(public_key.clone()),
    };
    request::send(home, op::SET_RECOVERY_KEY.with(&body))
        .map_err(|it| it.and(format_args!("the key in {file} may not be registered")))?;
    output.answer(&json!({"file": file, "public_key": public_key}), |_| {
        Text::from_iter([
            format!("registered the recovery key in {file}; it cannot be replaced"),
            "keep the file offline: anyone with it can take over the overlay".to_owned(),
        ])
    })?;
    Ok(Done::Yes)
}

/// Makes this node the owner.
pub(super) fn recover(
    home: &Home,
    file: &Path,
    keep: bool,
    output: &Output,
) -> Result<Done, Failure> {
    let body = RecoverOverlayRequest {
        key: read(file)?.to_string(),
        keep,
    };
    let report = request::send(home, op::RECOVER_OVERLAY.with(&body))?;
    output.answer(&report, |report| {
        let overlane = &output.overlane;
        let members = report.members.iter().filter(|it| it.state == "member");
        let members = counted(members.count(), "other member");
        let fate = if keep { "stays a member" } else { "is removed" };
        Text::from_iter([
            format!("this node now owns the overlay, with {members}"),
            format!("the previous owner {fate}, and every administrator is dismissed"),
            format!("check who is a member: {overlane} member list"),
        ])
    })?;
    note_set_aside_mail(&report, "the previous owner", output);
    for it in &report.mismatches {
        let (did, error) = (&it.did, &it.error);
        notice(format_args!(
            "warning: {did} cannot follow the recovery ({error})"
        ));
    }
    Ok(Done::Yes)
}

fn read(file: &Path) -> Result<RecoveryKey, Failure> {
    let bytes = Zeroizing::new(files::read_limited(file, 2 * KEY_MAX_BYTES + 1)?);
    // A binary file, such as an exported account key, gets the error of any other wrong key.
    let text = Zeroizing::new(
        overlane_os::text::decode(&bytes)
            .unwrap_or_default()
            .into_owned(),
    );
    let key = text.parse::<RecoveryKey>();
    Ok(key.map_err(MembershipError::from)?)
}

/// A path that cannot be resolved is an error, because it may lead into `dir`.
fn is_inside(file: &Path, dir: &Path) -> Result<bool, Failure> {
    let resolve = || {
        // A file that exists may be a symbolic link.
        let resolved = fs::canonicalize(file).or_else(|error| {
            let file = std::path::absolute(file)?;
            match file.parent().filter(|_| !file.is_symlink()) {
                Some(parent) => fs::canonicalize(parent),
                None => Err(error),
            }
        })?;
        io::Result::Ok(resolved.starts_with(fs::canonicalize(dir)?))
    };
    resolve().map_err(|cause| {
        let message = format!(
            "cannot check that {} is outside the home: {cause}",
            file.display()
        );
        Failure::of(CliCode::RecoveryFile, message)
    })
}
