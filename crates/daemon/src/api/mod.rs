//! The **local API**: HTTP with JSON on a Unix socket in the home folder. The command line uses
//! nothing else to talk to a running daemon.
//!
//! | request | answer |
//! |---|---|
//! | `GET /v1/status` | [`StatusReport`] |
//! | `POST /v1/transactions` with [`SendRequest`] | [`SendReceipt`], once the lease is durable, the frame is in its lane and, if it is forwarded, a failure report or the destination's reply has arrived |
//! | `/v1/messages`, `/v1/request`, `/v1/reply`, `/v1/outbox`, `/v1/receive`, `/v1/consumer`, `/v1/consumers`, `/v1/ack`, `/v1/nack`, `/v1/queue` | see [`delivery`] |
//! | `POST /v1/live` with the body | [`LiveAccepted`], at once |
//! | `GET /v1/live` | with a namespace, a [`LiveLine`] per line; otherwise [`LiveReport`] |
//! | `POST /v1/sign` with [`SendRequest`] | [`SendReceipt`] of a transaction that is signed and not sent |
//! | `POST /v1/offer_again` with [`OfferAgainRequest`] | [`SendReceipt`] of the bytes offered |
//! | `POST /v1/attach`, `POST /v1/detach` | see [`LocalApi::unused`] |
//! | `GET /v1/servers` | [`ServersReport`] |
//! | `GET /v1/urls` | [`UrlsReport`] |
//! | `GET /v1/apps` | [`AppsReport`] |
//! | `GET /v1/apps/history` | each application's depths and counts over the last hour |
//! | `POST /v1/apps` with [`AddAppRequest`], `DELETE /v1/apps`, `POST /v1/apps/token` | [`AppChanged`] |
//! | `GET /v1/contacts` | [`ContactsReport`] |
//! | `POST /v1/contacts`, `DELETE /v1/contacts`, `POST /v1/contacts/block`, `POST /v1/contacts/unblock`, `POST /v1/contacts/tag`, `POST /v1/contacts/untag`, `POST /v1/contacts/ticket` | [`ContactChanged`] |
//! | `GET /v1/peers` | [`PeersReport`] |
//! | `POST /v1/peers`, `DELETE /v1/peers` with [`PeerRequest`] | [`PeerChanged`] |
//! | `POST /v1/ping` with [`DestinationRequest`] | [`PingReport`] |
//! | `POST /v1/advertised` with [`PeerRequest`] | [`AdvertisedReport`] |
//! | `POST /v1/route` with [`DestinationRequest`] | [`RouteReport`] |
//! | `GET /v1/diagnosis` | [`DiagnosisReport`] |
//! | `GET /v1/bounds` | [`BoundsReport`] |
//! | `GET /v1/admissions` | [`AdmissionsReport`] |
//! | `GET /v1/health` | [`HealthReport`] |
//! | `GET /v1/checks` | the results of the checks behind `health`, `doctor`, the dashboard and the metrics |
//! | `GET /v1/mode` | [`ModeReport`] |
//! | `GET /v1/queue/ready`, `GET /v1/queue/ready/delay` | whether the node has caught up; whether calls are waiting for that |
//! | `GET /v1/links` | [`LinksReport`] |
//! | `GET /v1/log`, `PUT /v1/log` with [`LogRequest`] | [`LogReport`] |
//! | `POST /v1/backup` with [`BackupRequest`] | [`BackupReport`], once the backup is complete |
//! | `POST /v1/backup/stream` with [`Nothing`] | the home's files at one instant |
//! | `POST /v1/key/rotate` with [`Nothing`] | [`DelegateeReport`] of the key that signs from then on |
//! | `POST /v1/key/renew` with [`Nothing`] | [`DelegateeReport`] of the key that a remote account delegated to |
//! | `GET /v1/streams` | [`StreamsReport`] |
//! | `GET /v1/openapi.json` | all of this, as OpenAPI |
//! | `GET /metrics` | the node's metrics as OpenMetrics text; also on TCP, if enabled |
//! | `GET /v1/events` | an [`EventLine`] per line, or as server-sent events where those are accepted |
//! | `GET /v1/objects` | an upgrade to the session of a program with remote objects |
//! | `GET /v1/refs` | [`ReferencesReport`] |
//! | `GET /v1/refs/fatal-calls` | [`FatalCallsReport`] |
//! | `GET /v1/refs/peers` | [`ReferencePeersReport`] |
//! | `POST /v1/refs/release` with [`ReleasePeerRequest`] | [`ReferencePeerReport`] before the release |
//! | `POST /v1/refs/ticket` with [`TicketRequest`] | [`TicketReport`] |
//! | `POST /v1/refs/revoke` with [`RevokeRequest`] | [`ReferenceReport`] after the change |
//! | `DELETE /v1/refs` with [`DropRequest`] | [`ReferenceReport`] before the deletion |
//! | `POST /v1/share` with [`ShareRequest`] | [`SharedReport`] |
//! | `POST /v1/share/copy` with the content | [`SharedContent`] |
//! | `POST /v1/fetch` with [`FetchRequest`] | a [`FetchLine`] per line, the file's parts in order among them |
//! | `GET /v1/groups` | [`GroupsReport`] |
//! | `POST /v1/groups` with [`CreateGroupRequest`] | [`GroupReport`] |
//! | `POST /v1/groups/invite` with [`GroupInvitationRequest`] | [`GroupInvitationReport`] |
//! | `POST /v1/groups/remove` with [`RemoveGroupRequest`] | [`GroupRemovalReport`] |
//! | `POST /v1/groups/join` with [`JoinGroupRequest`] | [`GroupReport`] |
//! | `POST /v1/groups/post` with [`PostRequest`] | [`PostedReport`], once all is durable |
//! | `POST /v1/groups/read` with [`ReadGroupRequest`] | [`PageReport`] |
//! | `POST /v1/groups/follow` with [`ReadGroupRequest`] | a [`FollowLine`] per line, in order and without a gap |
//! | `POST /v1/groups/live` with the body | [`GroupLiveAccepted`], at once |
//! | `GET /v1/groups/live` | a [`LiveLine`] per line |
//! | `GET /v1/groups/presence` | a [`PresenceLine`] per line |
//! | `GET /v1/groups/who` | [`WhoReport`] |
//! | `POST /v1/groups/subscribe`, `POST /v1/groups/unsubscribe` | [`SubscriptionReport`] |
//! | `GET /v1/groups/subscriptions` | [`SubscriptionsReport`] |
//! | `POST /v1/groups/retention` with [`RetentionRequest`] | [`RetentionReport`] |
//! | `POST /v1/groups/sync` with [`GroupRequest`] | [`SyncedReport`] |
//! | `POST /v1/groups/plan` with [`GroupRequest`] | [`PlanReport`] |
//! | `GET /v1/groups/invitations` | [`InvitedGroupsReport`] |
//! | `POST /v1/groups/unsent` with [`UnsentPostsRequest`] | [`UnsentPostsReport`] |
//! | `POST /v1/groups/refused` with [`RefusedPostsRequest`] | [`RefusedPostsReport`] |
//! | `POST /v1/groups/retry`, `POST /v1/groups/discard` with [`SettlePostsRequest`] | [`SettledPostsReport`] |
//! | `POST /v1/groups/leave` with [`GroupRequest`] | [`LeftReport`] |
//! | `GET /v1/inbox`, `POST /v1/inbox/fetch` | [`InboxReport`] |
//! | `POST /v1/inbox/probe` | [`ProbeReport`] |
//! | `GET /dashboard` | the dashboard page, only on TCP; its assets are below this path |
//!
//! Any other request gets a [`Refusal`]. The socket has mode 0600, and peer credentials exclude
//! other users' processes, unless [a group is admitted](LocalListener::admit_group).
//! If TCP is enabled, [`Gate`] controls access there.

mod administration;
mod advertised;
mod apps;
mod attach;
mod backup;
mod body;
mod bounds;
mod bridge;
mod caller;
#[doc(hidden)]
pub mod checks;
mod client;
mod confine;
mod contact_names;
mod contacts;
mod dashboard;
pub mod delivery;
mod diagnosis;
mod duration;
mod embedded;
mod error;
mod extract;
mod fatal_calls;
mod format;
mod gate;
mod group_status;
mod groups;
mod handlers;
mod inbox;
mod join_status;
mod json;
mod live;
mod member_names;
mod metrics;
mod mode;
mod name_doubts;
mod names;
mod objects;
mod openapi;
mod overlay;
mod protocol;
mod queue_status;
mod ready;
mod reference_peers;
mod references;
mod report;
mod role;
mod send_buffer;
mod server;
mod share_copies;
#[cfg_attr(windows, path = "pipe.rs")]
mod socket;
mod spares;
mod sql_status;
mod standby;
mod state;
mod status;
mod story;
mod streams;
mod tickets;
mod types;
mod upload;
mod urls;

use overlane_batch::object;

pub use crate::home::ALLOWED_MAX;
pub use crate::words::{counted, instant};
pub use advertised::AdvertisedReport;
pub use apps::{AddAppRequest, AppChanged, AppsReport, ByteSize};
#[doc(hidden)]
pub use backup::BackupLine;
#[doc(hidden)]
pub use caller::leave_working_directory;
#[doc(hidden)]
pub use client::BULK_DECODERS;
pub use client::{Call, Client, ClientError, Connection, Lines};
#[doc(hidden)]
pub use contact_names::{annotate, annotates};
pub use contacts::{ContactChanged, ContactEdit, ContactReport, ContactsReport};
pub use dashboard::DASHBOARD_PATH;
pub use dashboard::routes::DashboardReport;
pub use diagnosis::{ClockOffsetReport, DiagnosisReport, DuplicateReport, OtherProtocolReport};
pub use embedded::ServeApi;
pub use error::ApiError;
pub use fatal_calls::{FatalCallReport, FatalCallsReport};
pub use gate::{Gate, GateError, token_of};
pub use group_status::{
    GroupFetchReport, GroupRemovalReport, GroupUnsharedReport, GroupsReport, ListedGroupReport,
    PostGapReport,
};
pub use groups::invite::{GroupInvitationReport, GroupInvitationRequest, LeftOutReport};
pub use groups::join::{InvitedGroupReport, InvitedGroupsReport};
pub use groups::posts::PostsAccepted;
pub use groups::problems::{GroupProblem, GroupProblemKind, GroupWarning};
pub use groups::refused::{
    RefusedPostReport, RefusedPostsReport, RefusedPostsRequest, SettlePostsRequest,
    SettledPostsReport,
};
pub use groups::retention::{RetentionReport, RetentionRequest};
pub use groups::rooms::{GroupLiveAccepted, PresenceLine, PresentMember, WhoReport};
pub use groups::subscriptions::{SubscriptionReport, SubscriptionsReport};
pub use groups::unsent::{UnsentPostReport, UnsentPostsReport, UnsentPostsRequest};
pub use groups::{
    CourseReport, CreateGroupRequest, FollowLine, GroupReport, GroupRequest, JoinGroupRequest,
    LeftReport, PageReport, PlanReport, PostReport, PostRequest, PostedPost, PostedReport,
    ReadGroupRequest, RemoveGroupRequest, SyncedReport,
};
pub use inbox::{
    EndedReport, HeldInboxReport, HeldReport, HolderReport, InboxReport, ProbeReport, ProbedReport,
    WaitingReport,
};
pub use join_status::JoinStatusReport;
pub use json::to_json;
pub use live::{LiveAccepted, LiveLine, LiveObstacleReport, LiveReport, StuckRoomReport};
pub use metrics::STANDBY_METRICS;
pub use metrics::{METRICS_CONTENT_TYPE, metrics_page};
pub use mode::{ModeName, ModeReport};
pub use names::{ClassName, FaultName};
#[doc(hidden)]
pub use openapi::PublishedOpenApi;
pub use overlay::{
    InvitationReport, InviteReport, InviteRequest, MemberReport, MismatchReport, OverlayReport,
    RefusedNodeReport, SetAsideMailReport,
};
pub use queue_status::{
    AppDepthReport, AppReport, BacklogReport, DeliveryReport, DepthReport, FailingReport,
    LossReport, SkipReport,
};
pub use reference_peers::{ReferencePeerReport, ReferencePeersReport, ReleasePeerRequest};
pub use references::{
    DropRequest, FetchLine, FetchRequest, FileReport, RawPart, ReasonReport, ReferenceReport,
    ReferencesReport, RevokeRequest, ShareRequest, SharedContent, SharedReport, TicketReport,
    TicketRequest,
};
pub use report::verdict_word;
pub use role::{LeafReport, RoleName, RoleReport};
pub use server::{LocalApi, openapi};
pub use socket::{LocalListener, bind};
pub use spares::{ServersReport, SpareReport};
pub use sql_status::SqlReport;
pub use standby::StandbyApi;
pub use state::admissions::{ADMISSION_SPAN, ADMISSION_SPANS_MAX, AdmissionSpan, AdmissionsReport};
pub use state::live_activity::LiveActivityReport;
pub use state::{OpenedStore, Renewal};
pub use story::{ExplainRequest, FactReport, StepReport, StoryReport, TransactionReport};
pub use types::{
    AdmittedMessage, ArrivedReport, AttemptReport, BackupReport, BackupRequest, BoundReport,
    BoundsReport, BucketReport, Cause, DelegateeReport, DestinationRequest, DistributionReport,
    EventLine, HealthReport, HoldReport, IceServerReport, Identity, LaneReport, LinkReport,
    LinksReport, LogReport, LogRequest, NeighbourReport, Nothing, OfferAgainRequest, PeerChanged,
    PeerReport, PeerRequest, PeersReport, PingReport, QueueReport, ReceivingReport, Refusal,
    RouteReport, SendOutcome, SendReceipt, SendRequest, SendingReport, SlotReport, StatusReport,
    StoreReport, StreamsReport, UploadLine, UploadRequest, WayReport,
};
pub use urls::{ListenAddressReport, UrlsReport};
