//! `/v1/overlay`: the administrators and the recovery key of a private overlay.

use axum::extract::State;
use overlane_runtime::NodeError;
use overlane_runtime::membership::{
    Anchor, MembershipError, NotARecoveryKey, RecoveryKey, new_recovery_key,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zeroize::Zeroizing;

use super::error::Refused;
use super::extract::{Answer, JsonRequest};
use super::json::Json;
use super::object::Object;
use super::overlay::OverlayReport;
use super::state::Shared;

/// An account to appoint or dismiss.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct MemberRequest {
    /// Its DID or contact name.
    member: String,
}

/// An account to readmit.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadmitRequest {
    /// Its DID or contact name.
    member: String,
    /// Whether the servers delete the mail that they have set aside, instead of releasing it.
    #[serde(default)]
    discard_mail: bool,
}

/// The recovery key to register.
#[derive(Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RecoveryKeyRequest {
    /// Its Ed25519 public key, in hexadecimal. Without it, the node generates a key.
    public_key: Option<String>,
}

/// The overlay's recovery key.
#[derive(Serialize, ToSchema)]
pub(super) struct RecoveryKeyReport {
    /// Its public key, in hexadecimal.
    public_key: String,
    /// The secret, if the node generated it. Keep it offline: it cannot be retrieved or replaced.
    key: Option<String>,
}

/// The proof that this node may take over.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecoverOverlayRequest {
    /// The secret, starting with `recovery:`.
    key: String,
}

fn malformed(error: NotARecoveryKey) -> NodeError {
    MembershipError::from(error).into()
}

/// Make a member an administrator, who can invite and remove members.
#[utoipa::path(post, path = "/v1/overlay/appoint", request_body = MemberRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn appoint_admin(
    State(daemon): Shared,
    asked: JsonRequest<MemberRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(MemberRequest { member })) = asked?;
    let member = daemon.resolve(&member).await?;
    daemon
        .node
        .members()
        .administration()
        .appoint(member)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

/// Make an administrator an ordinary member.
#[utoipa::path(post, path = "/v1/overlay/dismiss", request_body = MemberRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn dismiss_admin(
    State(daemon): Shared,
    asked: JsonRequest<MemberRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(MemberRequest { member })) = asked?;
    let member = daemon.resolve(&member).await?;
    daemon
        .node
        .members()
        .administration()
        .dismiss(member)
        .await?;
    Ok(OverlayReport::of_running(&daemon))
}

/// Admit a former member again without a ticket, and release or discard its mail.
#[utoipa::path(post, path = "/v1/overlay/readmit", request_body = ReadmitRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn readmit_member(
    State(daemon): Shared,
    asked: JsonRequest<ReadmitRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(request)) = asked?;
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

/// Register the key that can replace the overlay's owner. This is final.
#[utoipa::path(post, path = "/v1/overlay/recovery_key", request_body = RecoveryKeyRequest,
    responses((status = 200, description = "The key is registered", body = RecoveryKeyReport), Refused))]
pub(super) async fn set_recovery_key(
    State(daemon): Shared,
    asked: JsonRequest<RecoveryKeyRequest>,
) -> Answer<RecoveryKeyReport> {
    let Json(Object(RecoveryKeyRequest { public_key })) = asked?;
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
    Ok(Json(RecoveryKeyReport { public_key, key }))
}

/// Make this node the overlay's owner. Removes the previous owner and dismisses every administrator.
#[utoipa::path(post, path = "/v1/overlay/recover", request_body = RecoverOverlayRequest,
    responses((status = 200, description = "The overlay after the change", body = OverlayReport), Refused))]
pub(super) async fn recover_overlay(
    State(daemon): Shared,
    asked: JsonRequest<RecoverOverlayRequest>,
) -> Answer<OverlayReport> {
    let Json(Object(RecoverOverlayRequest { key })) = asked?;
    let key: RecoveryKey = Zeroizing::new(key).parse().map_err(malformed)?;
    let members = daemon.node.members();
    // The report must name the owner that the recovery removes, which may have changed while this node was off.
    members.ready().await;
    let membership = members.membership().ok_or(MembershipError::NotPrivate);
    let owner = membership.map_err(NodeError::from)?.owner();
    members.administration().recover(&key).await?;
    let mail = members.administration().set_aside_mail(owner).await?;
    Ok(OverlayReport::with_mail(&daemon, owner, &mail))
}
