//! The **local API**: HTTP with JSON on a Unix socket in the home folder. The command line uses
//! nothing else to talk to a running daemon.
//!
//! [`operations`] declares every request with its reply.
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
mod dispatch;
mod duration;
mod embedded;
mod error;
mod exposures;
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
mod names;
mod objects;
mod openapi;
pub mod operations;
mod overlay;
mod protocol;
mod queue_status;
mod ready;
mod reference_peers;
mod references;
mod reply;
mod report;
mod role;
mod route;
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
mod tunnel;
mod types;
mod upload;
mod urls;

use overlane_batch::object;

pub use crate::home::ALLOWED_MAX;
pub use crate::words::{counted, instant};
pub use administration::{
    MemberRequest, ReadmitRequest, RecoverOverlayRequest, RecoveryKeyReport, RecoveryKeyRequest,
};
pub use advertised::AdvertisedReport;
pub use apps::{AddAppRequest, AppChanged, AppNameRequest, AppsReport, ByteSize};
#[doc(hidden)]
pub use backup::BackupLine;
#[doc(hidden)]
pub use caller::leave_working_directory;
#[doc(hidden)]
pub use client::BULK_DECODERS;
pub use client::{Call, Client, ClientError, Connection, Lines};
#[doc(hidden)]
pub use contact_names::{annotate, annotates};
pub use contacts::{
    AddContactRequest, ContactChanged, ContactEdit, ContactReport, ContactRequest, ContactsReport,
    TagRequest, TicketContactRequest,
};
pub use dashboard::DASHBOARD_PATH;
pub use dashboard::routes::DashboardReport;
pub use diagnosis::{ClockOffsetReport, DiagnosisReport, DuplicateReport, OtherProtocolReport};
pub use embedded::ServeApi;
pub use error::ApiError;
pub use exposures::{ExposeRequest, ExposureReport, UnexposeRequest, UnexposedReport};
pub use fatal_calls::{FatalCallReport, FatalCallsReport};
pub use gate::{Gate, GateError, token_of};
pub use group_status::{
    GroupFetchReport, GroupRemovalReport, GroupUnsharedReport, GroupsReport, ListedGroupReport,
    PostGapReport,
};
pub use groups::invite::{GroupInvitationReport, GroupInvitationRequest, LeftOutReport};
pub use groups::join::{InvitedGroupReport, InvitedGroupsReport, JoinGroupRequest, JoinStart};
pub use groups::posts::PostsAccepted;
pub use groups::problems::{GroupProblem, GroupProblemKind, GroupWarning};
pub use groups::refused::{
    RefusedPostReport, RefusedPostsReport, RefusedPostsRequest, SettlePostsRequest,
    SettledPostsReport,
};
pub use groups::retention::{RetentionReport, RetentionRequest};
pub use groups::rooms::{GroupLiveAccepted, PresenceLine, PresentMember, WhoReport};
pub use groups::subscriptions::{
    SubscribeRequest, SubscriptionReport, SubscriptionStart, SubscriptionsReport,
    UnsubscribeRequest,
};
pub use groups::tables::{
    ChangesReport, DeleteKeysRequest, GetKeyRequest, KeyReport, KeysReport, KeysWritten,
    ListKeysRequest, PutKeysRequest, TableEntryReport, TablePut, WatchKeysRequest,
};
pub use groups::tagged::TagGroupReport;
pub use groups::unsent::{UnsentPostReport, UnsentPostsReport, UnsentPostsRequest};
pub use groups::{
    CourseReport, CreateGroupRequest, FollowLine, GroupReport, GroupRequest, LeftReport,
    PageReport, PlanReport, PostReport, PostRequest, PostedPost, PostedReport, ReadGroupRequest,
    RemoveGroupRequest, SyncedReport,
};
pub use inbox::{
    EndedReport, HeldInboxReport, HeldReport, HolderReport, InboxReport, ProbeReport, ProbedReport,
    WaitingReport,
};
pub use join_status::{AwaitJoinRequest, JoinStatusReport};
pub use json::to_json;
pub use live::{LiveAccepted, LiveLine, LiveObstacleReport, LiveReport, StuckRoomReport};
pub use member_names::{
    AcceptNameRequest, ImportReport, MemberTagsRequest, ReadyReport, RenameMemberRequest,
    ReplaceMemberRequest, ReplacementReport,
};
pub use metrics::STANDBY_METRICS;
pub use metrics::{METRICS_CONTENT_TYPE, metrics_page};
pub use mode::{ModeName, ModeReport};
pub use names::{ClassName, FaultName};
#[doc(hidden)]
pub use openapi::PublishedOpenApi;
pub use overlay::{
    InvitationReport, InviteReport, InviteRequest, JoinOverlayRequest, MemberReport,
    MismatchReport, OverlayReport, RefusedNodeReport, RemoveMemberRequest, RevokeInvitationRequest,
    SetAsideMailReport,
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
pub use route::Operation;
pub use server::LocalApi;
pub use socket::{LocalListener, bind};
pub use spares::{ServersReport, SpareReport};
pub use sql_status::SqlReport;
pub use standby::StandbyApi;
pub use state::admissions::{ADMISSION_SPAN, ADMISSION_SPANS_MAX, AdmissionSpan, AdmissionsReport};
pub use state::live_activity::LiveActivityReport;
pub use state::{OpenedStore, Renewal};
pub use story::{ExplainRequest, FactReport, StepReport, StoryReport, TransactionReport};
pub use tickets::ExtendInvitationRequest;
pub use tunnel::{ConnectReport, TunnelFrame, TunnelReader, TunnelWriter};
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
