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
#[derive(Debug, Clone, thiserror::Error, Coded)]
#[non_exhaustive]
pub enum ApiError {
    /// The API has no route with this path and method.
    #[code("api/no_such_request", Usage)]
    #[remedy = "list the routes with `overlane api --openapi`"]
    #[error("no such route or method")]
    NoSuchRequest,
    /// The running daemon and this command or client are of releases with different protocols. A daemon keeps its
    /// release until it is restarted.
    #[code("api/other_protocol", Usage)]
    #[remedy = "use one release for both; to restart the daemon, restart its service, or run `{overlane} stop` and \
                `{overlane} start`; to be able to go back, first take a backup with the old program"]
    #[error("{}", super::protocol::difference(overlane_peer::driver::link::protocol::NUMBER, *client))]
    OtherProtocol {
        /// The client's protocol.
        client: u32,
    },
    /// The route exists, but not with this method.
    #[code(like = Self::NoSuchRequest)]
    #[error("the route does not take this method")]
    WrongMethod,
    /// The request's body has a type or an encoding that the route would misread. None of it took effect.
    #[code("api/unsupported_body", Usage)]
    #[remedy = "send the body uncompressed, with the Content-Type that the error names"]
    #[error("{cause}")]
    UnsupportedBody {
        /// What it is, and what to send instead.
        cause: String,
    },
    /// The request body or query is invalid for this route.
    #[code("api/bad_request", Usage)]
    #[remedy = "compare it with the schema from `overlane api --openapi`"]
    #[error("invalid request: {cause}")]
    BadRequest {
        /// The underlying error.
        cause: String,
    },
    /// The destination is not a node address.
    #[code(like = overlane_runtime::contacts::ContactError::Unknown)]
    #[error("invalid node address \"{text}\": expected 40 hexadecimal digits or did:key:z…")]
    BadDestination {
        /// The text.
        text: String,
    },
    /// The text is not a transaction digest.
    #[code("api/bad_digest", Usage)]
    #[remedy = "use the digest from the JSON output of `send`, or run `{overlane} explain DID SEQUENCE`"]
    #[error("invalid transaction digest \"{text}\": expected 64 hexadecimal digits")]
    BadDigest {
        /// The text.
        text: String,
    },
    /// A request field is not valid hexadecimal.
    #[code("api/not_hex", Usage)]
    #[remedy = "encode the field with two hexadecimal digits per byte"]
    #[error("\"{field}\" is not valid hexadecimal")]
    NotHex {
        /// The field of the request.
        field: &'static str,
    },
    /// The namespace is longer than 64 bytes.
    #[code("api/namespace_too_long", Rejected)]
    #[remedy = "choose a shorter namespace"]
    #[error(transparent)]
    Namespace(NamespaceTooLong),
    /// The peer address is not a valid node URL.
    #[code("api/bad_peer_url", Usage)]
    #[remedy = "use the URL that `overlane run` prints on the other node, such as http://HOST:PORT"]
    #[error("{cause}")]
    BadPeerUrl {
        /// The underlying error.
        cause: String,
    },
    /// The request's Host header is not allowed. This check prevents DNS rebinding attacks.
    #[code("api/host_not_allowed", Usage)]
    #[remedy = "connect by IP address or localhost, or add the host to `api.hosts`"]
    #[error("the request's Host header is not allowed")]
    HostNotAllowed,
    /// A browser sent the request from an origin that is not allowed.
    #[code("api/origin_not_allowed", Usage)]
    #[remedy = "if you trust the page, add its origin to `api.origins`"]
    #[error("the request's origin is not allowed")]
    OriginNotAllowed,
    /// The request has no API token, or the wrong one.
    #[code("api/no_token", Usage)]
    #[remedy = "send `Authorization: Bearer TOKEN` with the contents of the file api.token in the home directory, or \
                with an application's token from `{overlane} app new-token NAME`"]
    #[error("missing or invalid API token")]
    NoToken,
    /// The store that has the applications' tokens is unavailable. It has the code of that failure.
    #[code(like = DeliveryError::StoreFailed)]
    #[error("the token cannot be checked, because the node's queue store has failed")]
    TokenUnchecked,
    /// The node is shutting down and accepts no new requests.
    #[code("api/stopping", Unreachable)]
    #[remedy(START)]
    #[error("the node is shutting down")]
    Stopping,
    /// This daemon is a standby. It serves only while it holds the lease of its database.
    #[code("api/standby", Unreachable)]
    #[remedy = "use the active daemon, which `{overlane} status` names, or wait with `{overlane} health --active \
                --wait 30s`"]
    #[error("this daemon is a standby: {why}")]
    Standby {
        /// What it is waiting for.
        why: String,
    },
    /// The node runs inside a program whose log the local API cannot reach.
    #[code("api/no_log", Usage)]
    #[remedy = "read that program's log, or add `Logs::layer` to its `tracing` subscriber"]
    #[error("the program that runs this node does its own logging")]
    NoLog,
    /// The log filter is invalid.
    #[code("api/bad_log_filter", Usage)]
    #[remedy = "use a level, or levels per target, as in `{overlane} log warn,overlane_node::link=debug`"]
    #[error("{cause}")]
    BadLogFilter {
        /// The underlying error.
        cause: String,
    },
    /// The API requires an absolute path, because the node has its own working directory.
    #[code("api/relative_path", Usage)]
    #[remedy = "use an absolute path"]
    #[error("\"{path}\" is not an absolute path")]
    RelativePath {
        /// The path.
        path: String,
    },
    /// The node sees another file at this path, or none. The system service has its own /tmp and no access to home
    /// directories.
    #[code("api/private_path", Usage)]
    #[remedy = "use `{overlane} backup DIR` or `{overlane} share PATH`, which work with any path, or name a directory \
                that the node shares with you"]
    #[error(
        "the node cannot reach {path} as the caller sees it: it runs in a sandbox, or as another user"
    )]
    PrivatePath {
        /// The path.
        path: String,
    },
    /// The running node cannot decrypt its key file, because the passphrase was typed at startup or the file is
    /// missing.
    #[code("api/key_not_opened", Usage)]
    #[remedy = "restart the node; set `key.passphrase_file` or `key.file` to avoid the restart next time"]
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
    /// The text is not a complete group ticket.
    #[code("group/bad_ticket", Usage)]
    #[remedy = "copy the whole output of `overlane group invite`, starting with \"group:\""]
    #[error(transparent)]
    GroupTicket(BadGroupTicket),
    /// This node has no group with that name.
    #[code("api/no_such_group", Usage)]
    #[remedy = "list the groups with `{overlane} group list`"]
    #[error("no group is named \"{text}\"")]
    NoSuchGroup {
        /// The text.
        text: String,
    },
    /// A member was invited without its public key.
    #[code(like = GroupsError::NoKey)]
    #[error("inviting a member requires its public key: use its did:key instead of {account}")]
    NoKey {
        /// The member.
        account: Did,
    },
    /// The group belongs to another network.
    #[code(like = GroupsError::OtherNetwork)]
    #[error("the ticket is for a group on network {found}, but this node is on network {wanted}")]
    GroupOfOtherNetwork {
        /// This node's network.
        wanted: NetworkId,
        /// The group's network.
        found: NetworkId,
    },
    /// The node could not open a loopback port for the dashboard.
    #[code("cli/no_dashboard", RefusedByBound)]
    #[remedy = "set `api.listen` in config.toml, or start the node with `{overlane} run --set \
                api.listen=127.0.0.1:7490`"]
    #[error("cannot open a loopback port for the dashboard: {cause}")]
    NoDashboard {
        /// The system's error.
        cause: String,
    },
    /// The node has no address to put in a ticket.
    #[code(like = overlane_peer::membership::MembershipError::NoUrl)]
    #[error("this node does not listen, so it has no address for a ticket")]
    NoUrl,
    /// A ticket for another network.
    #[code(like = overlane_peer::membership::MembershipError::OtherNetwork)]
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
    /// The text is not a complete file or reference ticket.
    #[code("refs/bad_ticket", Usage)]
    #[remedy = "copy the whole ticket, starting with \"ref:\""]
    #[error(transparent)]
    Ticket(#[from] BadTicket),
    /// The outbox or the receive queue.
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
    /// A live message cannot be sent or received.
    #[error(transparent)]
    Live(LiveError),
    /// The request has too many bytes or messages. None of it took effect.
    #[code("api/too_large", Rejected)]
    #[remedy = "split the batch, or use `{overlane} share FILE` for a large file"]
    #[error("the request has more than {limit} {unit}: split it")]
    TooLarge {
        /// The limit.
        limit: usize,
        /// What it counts.
        unit: &'static str,
    },
    /// The consumer's connection has closed, and its leases have ended.
    #[code("api/no_such_consumer", Usage)]
    #[remedy = "open a new one with `GET /v1/consumer`, and keep that connection open"]
    #[error(
        "no such consumer is open: keep the connection of GET /v1/consumer open while receiving"
    )]
    NoSuchConsumer,
    /// The API holds as many open streams or waiting calls as it can. This call had no effect; acks, replies and calls
    /// that do not wait still pass.
    #[code("api/too_many_waiting", RefusedByBound)]
    #[remedy = "retry later, run fewer consumers with a higher concurrency, or allow the node 16,384 open files"]
    #[error("the API already holds {limit} {kind}: retry later")]
    TooManyWaiting {
        /// The limit for this caller.
        limit: usize,
        /// What it counts.
        kind: &'static str,
    },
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
        ("table", "full") => StatusCode::PAYLOAD_TOO_LARGE,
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
        ("delivery", "refused") | ("group", "only_owner_posts") | ("table", "not_a_writer") => {
            StatusCode::FORBIDDEN
        }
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
