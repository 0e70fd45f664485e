//! `/v1/overlay`: the administrators and the recovery key of a private overlay.

use overlane_runtime::NodeError;
use overlane_runtime::membership::{
    Anchor, MembershipError, NotARecoveryKey, RecoveryKey, new_recovery_key,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::extract::Answer;
use super::overlay::OverlayReport;
use super::state::Shared;

/// An account to appoint or dismiss.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct MemberRequest {
    /// Its DID or contact name.
    pub member: String,
}

/// An account to readmit.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct ReadmitRequest {
    /// Its DID or contact name.
    pub member: String,
    /// Whether the servers delete the mail that they have set aside, instead of releasing it.
    #[serde(default)]
    pub discard_mail: bool,
}

/// The recovery key to register.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(default, deny_unknown_fields)]
pub struct RecoveryKeyRequest {
    /// Its Ed25519 public key, in hexadecimal. Without it, the node generates a key.
    pub public_key: Option<String>,
}

/// The overlay's recovery key.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub struct RecoveryKeyReport {
    /// Its public key, in hexadecimal.
    pub public_key: String,
    /// The secret, if the node generated it. Keep it offline: it cannot be retrieved or replaced.
    pub key: Option<String>,
}

/// The proof that this node may take over.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
pub struct RecoverOverlayRequest {
    /// The secret, starting with `recovery:`.
    pub key: String,
    /// Whether the previous owner stays an ordinary member, as a server does that is no longer to govern.
    #[serde(default)]
    pub keep: bool,
}

fn malformed(error: NotARecoveryKey) -> NodeError {
    MembershipError::from(error).into()
}

pub(super) async fn appoint_admin(daemon: Shared, asked: MemberRequest) -> Answer<OverlayReport> {
    let MemberRequest { member } = asked;
    let member = daemon.resolve(&member).await?;
    daemon
        .node
        .members()
        .administration()
        .appoint(member)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn dismiss_admin(daemon: Shared, asked: MemberRequest) -> Answer<OverlayReport> {
    let MemberRequest { member } = asked;
    let member = daemon.resolve(&member).await?;
    daemon
        .node
        .members()
        .administration()
        .dismiss(member)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

pub(super) async fn readmit_member(
    daemon: Shared,
    request: ReadmitRequest,
) -> Answer<OverlayReport> {
    let member = daemon.resolve(&request.member).await?;
    let administration = daemon.node.members().administration();
    let mail = if request.discard_mail {
        administration.readmit_discarding_mail(member).await?
    } else {
        // Recipients collect the mail as soon as it is released, so it is counted first.
        let mail = administration.set_aside_mail(member).await?;
        administration.readmit(member).await?;
        mail
    };
    Ok(OverlayReport::with_mail(&daemon, member, &mail))
}

pub(super) async fn set_recovery_key(
    daemon: Shared,
    asked: RecoveryKeyRequest,
) -> Answer<RecoveryKeyReport> {
    let RecoveryKeyRequest { public_key } = asked;
    let (anchor, key) = match public_key {
        Some(text) => (text.parse::<Anchor>().map_err(malformed)?, None),
        None => {
            let key = new_recovery_key()?;
            (key.anchor(), Some(key.to_string()))
        }
    };
    daemon
        .node
        .members()
        .administration()
        .set_recovery_key(anchor)
        .await?;
    let public_key = anchor.to_string();
    Ok(RecoveryKeyReport { public_key, key })
}

pub(super) async fn recover_overlay(
    daemon: Shared,
    asked: RecoverOverlayRequest,
) -> Answer<OverlayReport> {
    let RecoverOverlayRequest { key, keep } = asked;
    let key: RecoveryKey = Zeroizing::new(key).parse().map_err(malformed)?;
    let members = daemon.node.members();
    if keep {
        members.administration().recover_keeping_owner(&key).await?;
        return Ok(OverlayReport::of_running(&daemon));
    }
    // The report must name the owner that the recovery removes, which may have changed while this node was off.
    members.ready().await;
    let membership = members.membership().ok_or(MembershipError::NotPrivate);
    let owner = membership.map_err(NodeError::from)?.owner();
    members.administration().recover(&key).await?;
    let mail = members.administration().set_aside_mail(owner).await?;
    Ok(OverlayReport::with_mail(&daemon, owner, &mail))
}
