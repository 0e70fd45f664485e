//! The local API's errors, and their HTTP responses.

use axum::extract::rejection::JsonRejection;
use axum::http::StatusCode;
use axum::http::header::WWW_AUTHENTICATE;
use axum::response::{IntoResponse, Response};
use overlane_core::transaction::NamespaceTooLong;
use overlane_core::{Coded, Did, Fault, NetworkId};
use overlane_runtime::delivery::DeliveryError;
use overlane_runtime::groups::{BadGroupTicket, GroupsError};
use overlane_runtime::inbox::InboxError;
use overlane_runtime::live::LiveError;
use overlane_runtime::refs::{BadTicket, ReferenceError};
use overlane_runtime::share::ShareError;
use overlane_runtime::{NodeError, SendError};

use super::json::Json;
use super::types::{Cause, Refusal};
use crate::home::{BackupError, HomeError};

/// An error that the local API returns.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ApiError {
    /// No route has this path and method.
    #[error("no such route or method")]
    NoSuchRequest,
    /// The request is from a command or client of another protocol.
    #[error("{}", super::protocol::difference(overlane_peer::driver::link::protocol::NUMBER, *client))]
    OtherProtocol {
        /// The client's protocol.
        client: u32,
    },
    /// The route exists, but not with this method.
    #[error("the route does not take this method")]
    WrongMethod,
    /// The body's type or encoding would be misread.
    #[error("{cause}")]
    UnsupportedBody {
        /// What it is, and what to send instead.
        cause: String,
    },
    /// The request is invalid for its route.
    #[error("invalid request: {cause}")]
    BadRequest {
        /// The underlying error.
        cause: String,
    },
    /// The destination is not a node address.
    #[error("invalid node address \"{text}\": expected 40 hexadecimal digits or did:key:z…")]
    BadDestination {
        /// The text.
        text: String,
    },
    /// The text is not a transaction digest.
    #[error("invalid transaction digest \"{text}\": expected 64 hexadecimal digits")]
    BadDigest {
        /// The text.
        text: String,
    },
    /// A field is not hexadecimal.
    #[error("\"{field}\" is not valid hexadecimal")]
    NotHex {
        /// The field of the request.
        field: &'static str,
    },
    /// The namespace is too long.
    #[error(transparent)]
    Namespace(NamespaceTooLong),
    /// The text is not a node URL.
    #[error("{cause}")]
    BadPeerUrl {
        /// The underlying error.
        cause: String,
    },
    /// The Host header of a TCP request is not allowed.
    #[error("the request's Host header is not allowed")]
    HostNotAllowed,
    /// The origin of a TCP request is not allowed.
    #[error("the request's origin is not allowed")]
    OriginNotAllowed,
    /// A TCP request has no valid token.
    #[error("missing or invalid API token")]
    NoToken,
    /// The store that has the applications' tokens is unavailable. It has the code of that failure.
    #[error("the token cannot be checked, because the node's queue store has failed")]
    TokenUnchecked,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Stopping,
    /// The daemon does not hold the lease of its database.
    #[error("this daemon is a standby: {why}")]
    Standby {
        /// What it is waiting for.
        why: String,
    },
    /// The program that embeds the node has not set up the daemon's log.
    #[error("the program that runs this node does its own logging")]
    NoLog,
    /// The log filter is invalid.
    #[error("{cause}")]
    BadLogFilter {
        /// The underlying error.
        cause: String,
    },
    /// The path is not absolute.
    #[error("\"{path}\" is not an absolute path")]
    RelativePath {
        /// The path.
        path: String,
    },
    /// The daemon and its caller see different files at the path.
    #[error(
        "the node cannot reach {path} as the caller sees it: it runs in a sandbox, or as another user"
    )]
    PrivatePath {
        /// The path.
        path: String,
    },
    /// The running process cannot decrypt the key file.
    #[error("the running node cannot decrypt its key file: {cause}")]
    KeyNotOpened {
        /// The underlying error.
        cause: String,
    },
    /// A backup failed.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// A file in the home cannot be used.
    #[error(transparent)]
    Home(#[from] HomeError),
    /// The node returned an error.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// A send failed.
    #[error(transparent)]
    Send(#[from] SendError),
    /// A reference operation failed.
    #[error(transparent)]
    Reference(#[from] ReferenceError),
    /// Sharing or fetching a file failed.
    #[error(transparent)]
    Share(#[from] ShareError),
    /// A group operation failed.
    #[error(transparent)]
    Groups(#[from] GroupsError),
    /// The group ticket is invalid.
    #[error(transparent)]
    GroupTicket(BadGroupTicket),
    /// No group has this name.
    #[error("no group is named \"{text}\"")]
    NoSuchGroup {
        /// The text.
        text: String,
    },
    /// A member was invited without its public key.
    #[error("inviting a member requires its public key: use its did:key instead of {account}")]
    NoKey {
        /// The member.
        account: Did,
    },
    /// The group belongs to another network.
    #[error("the ticket is for a group on network {found}, but this node is on network {wanted}")]
    GroupOfOtherNetwork {
        /// This node's network.
        wanted: NetworkId,
        /// The group's network.
        found: NetworkId,
    },
    /// No listener can be opened for the dashboard.
    #[error("cannot open a loopback port for the dashboard: {cause}")]
    NoDashboard {
        /// The system's error.
        cause: String,
    },
    /// The node has no address to put in a ticket.
    #[error("this node does not listen, so it has no address for a ticket")]
    NoUrl,
    /// A ticket for another network.
    #[error("the ticket is for network {found}, and this node is on network {wanted}")]
    TicketOfOtherNetwork {
        /// This node's network.
        wanted: NetworkId,
        /// The ticket's network.
        found: NetworkId,
    },
    /// Contacts, or a peer identifier.
    #[error(transparent)]
    Contact(#[from] overlane_runtime::contacts::ContactError),
    /// A mail operation failed.
    #[error(transparent)]
    Inbox(#[from] InboxError),
    /// The ticket is invalid.
    #[error(transparent)]
    Ticket(#[from] BadTicket),
    /// The outbox or the receive queue.
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
    /// A live message cannot be sent or received.
    #[error(transparent)]
    Live(LiveError),
    /// The request exceeds a limit.
    #[error("the request has more than {limit} {unit}: split it")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What it counts.
        unit: &'static str,
    },
    /// The consumer is not open.
    #[error(
        "no such consumer is open: keep the connection of GET /v1/consumer open while receiving"
    )]
    NoSuchConsumer,
    /// Too many calls of one kind are waiting.
    #[error("the API already holds {limit} {kind}: retry later")]
    TooManyWaiting {
        /// The limit for this caller.
        limit: usize,
        /// What it counts.
        kind: &'static str,
    },
}

impl Coded for ApiError {
    fn code(&self) -> &'static str {
        match self {
            Self::NoSuchRequest | Self::WrongMethod => "api/no_such_request",
            Self::OtherProtocol { .. } => "api/other_protocol",
            Self::UnsupportedBody { .. } => "api/unsupported_body",
            Self::BadRequest { .. } => "api/bad_request",
            Self::BadDestination { .. } => "api/bad_destination",
            Self::BadDigest { .. } => "api/bad_digest",
            Self::NotHex { .. } => "api/not_hex",
            Self::Namespace(_) => "api/namespace_too_long",
            Self::BadPeerUrl { .. } => "api/bad_peer_url",
            Self::HostNotAllowed => "api/host_not_allowed",
            Self::OriginNotAllowed => "api/origin_not_allowed",
            Self::NoToken => "api/no_token",
            Self::TokenUnchecked => "delivery/store_failed",
            Self::Stopping => "api/stopping",
            Self::Standby { .. } => "api/standby",
            Self::NoLog => "api/no_log",
            Self::BadLogFilter { .. } => "api/bad_log_filter",
            Self::RelativePath { .. } => "api/relative_path",
            Self::PrivatePath { .. } => "api/private_path",
            Self::KeyNotOpened { .. } => "api/key_not_opened",
            Self::Backup(error) => error.code(),
            Self::Home(error) => error.code(),
            Self::Node(error) => error.code(),
            Self::Send(error) => error.code(),
            Self::Reference(error) => error.code(),
            Self::Share(error) => error.code(),
            Self::Groups(error) => error.code(),
            Self::GroupTicket(_) => "group/bad_ticket",
            Self::NoSuchGroup { .. } => "api/no_such_group",
            Self::NoKey { .. } => "api/no_key",
            Self::GroupOfOtherNetwork { .. } => "api/group_of_other_network",
            Self::Inbox(error) => error.code(),
            Self::NoDashboard { .. } => "cli/no_dashboard",
            Self::NoUrl => "ticket/no_url",
            Self::TicketOfOtherNetwork { .. } => "ticket/other_network",
            Self::Contact(error) => error.code(),
            Self::Ticket(_) => "refs/bad_ticket",
            Self::Delivery(error) => error.code(),
            Self::Live(error) => error.code(),
            Self::TooLarge { .. } => "api/too_large",
            Self::TooManyWaiting { .. } => "api/too_many_waiting",
            Self::NoSuchConsumer => "api/no_such_consumer",
        }
    }

    fn fault(&self) -> Fault {
        match self {
            Self::NoSuchRequest
            | Self::OtherProtocol { .. }
            | Self::WrongMethod
            | Self::UnsupportedBody { .. }
            | Self::BadRequest { .. }
            | Self::BadDestination { .. }
            | Self::BadDigest { .. }
            | Self::NotHex { .. }
            | Self::BadPeerUrl { .. }
            | Self::GroupTicket(_)
            | Self::NoSuchGroup { .. }
            | Self::NoKey { .. }
            | Self::GroupOfOtherNetwork { .. }
            | Self::NoLog
            | Self::BadLogFilter { .. }
            | Self::RelativePath { .. }
            | Self::PrivatePath { .. }
            | Self::KeyNotOpened { .. }
            | Self::HostNotAllowed
            | Self::OriginNotAllowed
            | Self::NoToken
            | Self::Ticket(_) => Fault::Usage,
            Self::Namespace(_) | Self::TooLarge { .. } => Fault::Rejected,
            Self::Stopping | Self::Standby { .. } => Fault::Unreachable,
            Self::Backup(error) => error.fault(),
            Self::Home(error) => error.fault(),
            Self::Node(error) => error.fault(),
            Self::Send(error) => error.fault(),
            Self::Reference(error) => error.fault(),
            Self::Share(error) => error.fault(),
            Self::Groups(error) => error.fault(),
            Self::Inbox(error) => error.fault(),
            Self::NoDashboard { .. } => Fault::RefusedByBound,
            Self::NoUrl => Fault::Usage,
            Self::TokenUnchecked => Fault::StoreFailedClosed,
            Self::TicketOfOtherNetwork { .. } => Fault::Usage,
            Self::Contact(error) => error.fault(),
            Self::Delivery(error) => error.fault(),
            Self::Live(error) => error.fault(),
            Self::TooManyWaiting { .. } => Fault::RefusedByBound,
            Self::NoSuchConsumer => Fault::Usage,
        }
    }
}

impl From<JsonRejection> for ApiError {
    fn from(rejection: JsonRejection) -> Self {
        Self::BadRequest {
            cause: rejection.body_text(),
        }
    }
}

impl From<LiveError> for ApiError {
    fn from(error: LiveError) -> Self {
        match error {
            // It gets the status that it has on the other routes.
            LiveError::Invalid(error) => Self::Delivery(error),
            error => Self::Live(error),
        }
    }
}

impl Refusal {
    /// Converts `error` to an API error response.
    pub fn of(error: &(impl Coded + std::fmt::Display)) -> Self {
        Self {
            error: error.code().to_owned(),
            message: error.to_string(),
            fault: error.fault().into(),
        }
    }
}

impl Cause {
    /// Records the code and message of `error`.
    pub fn of(error: &(impl Coded + std::fmt::Display)) -> Self {
        Self {
            error: error.code().to_owned(),
            message: error.to_string(),
        }
    }
}

/// The HTTP statuses of errors. Only a failed store or a shutdown of this node is a server error.
#[cfg(test)]
pub(super) const REFUSED_WITH: &[StatusCode] = &[
    StatusCode::BAD_REQUEST,
    StatusCode::UNAUTHORIZED,
    StatusCode::FORBIDDEN,
    StatusCode::NOT_FOUND,
    StatusCode::METHOD_NOT_ALLOWED,
    StatusCode::CONFLICT,
    StatusCode::PAYLOAD_TOO_LARGE,
    StatusCode::UNSUPPORTED_MEDIA_TYPE,
    StatusCode::FAILED_DEPENDENCY,
    StatusCode::SERVICE_UNAVAILABLE,
];

impl ApiError {
    fn status(&self) -> StatusCode {
        match (self, self.fault()) {
            (Self::NoSuchRequest | Self::Delivery(DeliveryError::Unknown(_)), _) => {
                StatusCode::NOT_FOUND
            }
            (Self::WrongMethod, _) => StatusCode::METHOD_NOT_ALLOWED,
            (Self::UnsupportedBody { .. }, _) => StatusCode::UNSUPPORTED_MEDIA_TYPE,
            // The request does not fit into an empty outbox.
            (
                Self::Delivery(DeliveryError::OutboxFull {
                    used_bytes,
                    needed_bytes,
                    budget_bytes,
                }),
                _,
            ) if needed_bytes > budget_bytes || *used_bytes == 0 => StatusCode::PAYLOAD_TOO_LARGE,
            (
                Self::Delivery(
                    DeliveryError::UnknownApp { .. } | DeliveryError::UnknownSubscription { .. },
                ),
                _,
            ) => StatusCode::NOT_FOUND,
            (Self::Delivery(DeliveryError::Forbidden { .. }), _) => StatusCode::FORBIDDEN,
            (Self::Live(LiveError::TooLarge { .. }), _) => StatusCode::PAYLOAD_TOO_LARGE,
            (
                Self::Live(
                    LiveError::Refused { .. }
                    | LiveError::Excluded { .. }
                    | LiveError::NotMember { .. },
                ),
                _,
            ) => StatusCode::FORBIDDEN,
            (Self::NoToken, _) => StatusCode::UNAUTHORIZED,
            (Self::HostNotAllowed | Self::OriginNotAllowed, _) => StatusCode::FORBIDDEN,
            (
                Self::Stopping
                | Self::Standby { .. }
                | Self::Node(NodeError::Closed)
                | Self::Delivery(DeliveryError::Closed)
                | Self::Groups(GroupsError::Closed)
                | Self::Live(LiveError::Closed),
                _,
            ) => StatusCode::SERVICE_UNAVAILABLE,
            (_, Fault::Usage) => StatusCode::BAD_REQUEST,
            (_, Fault::RefusedByBound | Fault::Rejected) => limit_status(self.code()),
            (_, Fault::StoreFailedClosed) => StatusCode::SERVICE_UNAVAILABLE,
            // The request depended on another node.
            (_, Fault::PeerMisbehaved | Fault::Unreachable) => StatusCode::FAILED_DEPENDENCY,
        }
    }
}

/// Clients retry after 409, so a limit that the same request will always meet gets another status.
fn limit_status(code: &str) -> StatusCode {
    match code.split_once('/').unwrap_or_default() {
        (
            _,
            "too_large" | "folder_too_large" | "record_too_large" | "oversized" | "over_bound"
            | "quota_over_burst",
        ) => StatusCode::PAYLOAD_TOO_LARGE,
        (
            "overlay",
            "not_member" | "removed" | "other_overlay" | "invitation_expired" | "invitation_used"
            | "invitation_revoked" | "upgrade_required",
        ) => StatusCode::FORBIDDEN,
        (
            _,
            "namespace_too_long" | "note_too_long" | "life_too_long" | "too_many_hops"
            | "not_message",
        ) => StatusCode::BAD_REQUEST,
        ("request", "not_waiting") => StatusCode::NOT_FOUND,
        ("request", "failed" | "no_consumer" | "timed_out" | "unsupported") => {
            StatusCode::FAILED_DEPENDENCY
        }
        ("refs", "refused" | "revoked" | "service_ended" | "unknown_ticket")
        | ("group", "not_a_member")
        | ("share", "not_a_file")
        | ("link", "refused_by_peer") => StatusCode::FAILED_DEPENDENCY,
        ("delivery", "refused") => StatusCode::FORBIDDEN,
        _ => StatusCode::CONFLICT,
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = self.status();
        let challenge =
            (status == StatusCode::UNAUTHORIZED).then_some([(WWW_AUTHENTICATE, "Bearer")]);
        (status, challenge, Json(Refusal::of(&self))).into_response()
    }
}
