//! This crate's part of the error catalogue.

use overlane_core::Coded;
use overlane_core::catalogue::Entry;

/// The entries of each type that declares codes.
pub const ENTRIES: &[&[Entry]] = &[
    crate::api::ApiError::ENTRIES,
    crate::api::GateError::ENTRIES,
    ApiCode::ENTRIES,
];

/// The errors that the client of the local API, an object session or a health check raises.
#[derive(Debug, Clone, Copy, Coded)]
pub enum ApiCode {
    /// A program sent an oversized or malformed frame in its object session, which has ended.
    #[code("api/bad_frame", Usage)]
    #[remedy = "use the Python or Node.js client, or compare the frame with the manual's page on object sessions"]
    BadFrame,
    /// The node's response was incomplete or invalid. The request may or may not have taken effect.
    #[code("api/broken", Unreachable)]
    #[remedy = "check that the node is running with `{overlane} status`; if it stopped, its log has the reason"]
    Broken,
    /// The node runs as another user. Its socket accepts only that user and root.
    #[code("api/not_ours", Usage)]
    #[remedy = "run the command as that user; for the system service, use `sudo -u overlane overlane --home \
                /var/lib/overlane status`"]
    NotOurs,
    /// No node is running in this home directory.
    #[code("api/not_running", Unreachable)]
    #[remedy = "start it with `{overlane} start`, or in the foreground with `{overlane} run`"]
    NotRunning,
    /// A name, namespace, header or id is too long for a request. Nothing was sent.
    #[code("api/options_too_long", Usage)]
    #[remedy = "shorten it, and put large values in the body"]
    OptionsTooLong,
    /// The node is not healthy, and the health check was asked to be strict.
    #[code("api/unhealthy", Unreachable)]
    #[remedy = "`{overlane} doctor` gives the cause and its remedy"]
    Unhealthy,
    /// A running program already publishes an object under that name.
    #[code("refs/name_in_use", Usage)]
    #[remedy = "stop that program first, or choose another name; `{overlane} ref list` shows the names"]
    NameInUse,
}
