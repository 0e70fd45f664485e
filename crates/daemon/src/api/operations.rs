//! Every operation of the local API, each declared once for the server, its clients and the OpenAPI document.
//!
//! A declaration has these parts:
//!
//! ```text
//! /// The summary in the document.
//! #[openapi(what the document cannot derive from the types)]
//! NAME: METHOD "path", option(value), …
//!     => handler(argument, …) -> reply;
//! ```
//!
//! The options are the methods of `Route`. Without `callers`, no application's token reaches the operation. The handler
//! takes the daemon's state, and then the value of each argument, which is an `Input`. The reply is an `Output`.
//! The arguments are parsed in order, and the first that is invalid refuses the request.

use axum::body::Body;
use axum::extract::{Query, Request};
use axum::http::{HeaderMap, Method};
use overlane_batch::ids::MessageIds;
use overlane_batch::outgoing::BatchRequest;

use super::caller::Caller;
use super::delivery::headers::WithHeaders;
use super::delivery::*;
use super::extract::{Deferred, InPath, Input, List, RawBody};
use super::format::Format;
use super::json::Json;
use super::reply::{JsonLines, JsonOrCbor, Output, Written};
use super::route::BodyKind::*;
use super::route::Callers::*;
use super::route::Confine::*;
use super::route::Waits::*;
use super::route::{Route, declare_operations, json_body};
use super::send_buffer::Shrink;
use super::*;

declare_operations! {
    // Sending. The socket searches this list in order, so the operations that every message passes come first.

    /// Sends the request body as one message through the durable outbox.
    #[openapi(reply("the message is accepted"), headers("A header that is sealed with the body, as `NAME=VALUE`."))]
    #[openapi(key("For 7 days, a repeat returns the first message, unless that never arrives."))]
    SEND_MESSAGE: POST "/v1/messages", callers(SendingApps), confine(DefaultNamespace), body(Message), verbatim()
        => outbox::send_message(WithHeaders<outbox::SendParams>, Format, HeaderMap, RawBody)
        -> JsonOrCbor<MessageStatus>;

    /// Lists the pending messages of the outbox.
    #[openapi(reply("one page"))]
    LIST_OUTBOX: GET "/v1/outbox", callers(SendingApps)
        => outbox::list_outbox(Query<outbox::ListParams>) -> Json<OutboxList>;

    /// Shows the state of a sent message, or of each recipient of a message to many.
    #[openapi(reply("its state"), in_path("The message id."))]
    SHOW_MESSAGE: GET "/v1/outbox/{id}", callers(SendingApps)
        => outbox::show_message(Query<outbox::ShowParams>, InPath) -> Json<MessageStatus>;

    /// Stops retransmitting a message. The state says whether a copy may still arrive.
    #[openapi(reply("its final state"), in_path("The message id."))]
    CANCEL_MESSAGE: DELETE "/v1/outbox/{id}", callers(SendingApps)
        => outbox::cancel_message(InPath) -> Json<MessageStatus>;

    /// Cancels every pending message to one destination.
    #[openapi(reply("how many were cancelled"))]
    CANCEL_ALL: DELETE "/v1/outbox", callers(SendingApps)
        => outbox::cancel_all(Query<outbox::DestinationParams>) -> Json<OutboxTally>;

    /// Sends the body of an expired or unconfirmed message as a new message. A repeat returns the same one.
    #[openapi(reply("the new message"), in_path("The message id."))]
    RETRY_MESSAGE: POST "/v1/outbox/{id}/retry", callers(SendingApps)
        => outbox::retry_message(InPath) -> Json<MessageStatus>;

    /// Sends the expired messages to one destination as new messages, in their order.
    #[openapi(reply("how many were retried"))]
    RETRY_ALL: POST "/v1/outbox/retry", callers(SendingApps)
        => outbox::retry_all(Query<outbox::RetryParams>) -> Json<OutboxTally>;

    /// Deletes the kept body of an expired or unconfirmed message.
    #[openapi(reply("how many were discarded"), in_path("The message id."))]
    DISCARD_MESSAGE: POST "/v1/outbox/{id}/discard", callers(SendingApps)
        => outbox::discard_message(InPath) -> Json<OutboxTally>;

    /// Deletes the kept bodies of all expired and unconfirmed messages to one destination.
    #[openapi(reply("how many were discarded"))]
    DISCARD_ALL: POST "/v1/outbox/discard", callers(SendingApps)
        => outbox::discard_all(Query<outbox::DestinationParams>) -> Json<OutboxTally>;

    /// Sends up to 8,192 messages, all or none: one per line of the body, or a list in JSON or CBOR.
    #[openapi(reply("all messages are accepted"), headers("A header of every message, as `NAME=VALUE`."))]
    #[openapi(key("Message N gets the key `KEY:N`, unless it has its own."))]
    SEND_BATCH: POST "/v1/messages/batch", callers(SendingApps), confine(DefaultNamespace), body(Batch), verbatim()
        => batch::send_batch(WithHeaders<batch::BatchParams>, Format, HeaderMap, List<BatchRequest>)
        -> JsonOrCbor<BatchAccepted>;

    /// Sends the request body to many recipients. The routes of `/v1/outbox/{id}` take the one id.
    #[openapi(reply("every recipient's message is accepted"))]
    #[openapi(headers("A header that is sealed with the body, as `NAME=VALUE`."))]
    #[openapi(key("For 7 days, a repeat returns the first send, even if the recipients have changed."))]
    SEND_MANY: POST "/v1/messages/many", callers(SendingApps), confine(DefaultNamespace), body(Message), verbatim()
        => fanout::send_many(WithHeaders<fanout::ManyParams>, Format, HeaderMap, RawBody) -> JsonOrCbor<MessageStatus>;

    /// Sends the request body as a request, and responds with the reply.
    ///
    /// It fails with `request/offline`, `request/no_consumer`, `request/failed` or `request/timed_out`.
    #[openapi(reply("the reply"), also::<String>("application/octet-stream"))]
    #[openapi(headers("A header of the request, as `NAME=VALUE`."))]
    #[openapi(key("For 7 days, a repeat fails with `request/repeated` instead of running again."))]
    SEND_REQUEST: POST "/v1/request", callers(SendingApps), confine(DefaultNamespace), body(Message), waits(ByDefault), verbatim()
        => requests::send_request(WithHeaders<requests::RequestParams>, Format, HeaderMap, RawBody)
        -> JsonOrCbor<ReplyMessage>;

    /// Sends the request body as the reply to a received request, and acknowledges that in the same commit.
    ///
    /// A reply that is too large fails with `delivery/too_large`, and its request with `request/failed`.
    #[openapi(reply("the reply is accepted"), headers("A header of the reply, as `NAME=VALUE`."))]
    #[openapi(key("For 7 days, a repeat returns the first reply. Without a key it fails with `request/not_waiting`."))]
    SEND_REPLY: POST "/v1/reply", callers(SendingApps), body(Reply), verbatim()
        => requests::send_reply(Deferred<WithHeaders<requests::ReplyParams>>, Format, HeaderMap, Body)
        -> JsonOrCbor<MessageStatus>;

    // Receiving.

    /// Leases the oldest messages, waiting for the first. They stay queued until they are acknowledged.
    ///
    /// With `Accept: application/cbor`, each message has a byte string `body` instead of `text` or `hex`.
    #[openapi(reply("the leased messages; none if the wait is over"), also::<String>("application/octet-stream"))]
    #[openapi(status(204, "with `raw`: no message came"))]
    RECEIVE: POST "/v1/receive", callers(Apps), body(Batch), waits(ByDefault), verbatim()
        => queue::receive(Query<queue::ReceiveParams>, Format, HeaderMap, RawBody) -> JsonOrCbor<MessageList>;

    /// Lists the oldest messages that wait for a consumer or a retry.
    #[openapi(reply("the messages"))]
    LIST_QUEUE: GET "/v1/queue", callers(Apps)
        => queue::list_queue(Query<queue::ListParams>) -> Json<MessageList>;

    /// Acknowledges messages, which deletes them from the queue.
    #[openapi(reply("the result is durable"))]
    ACK: POST "/v1/ack", callers(Apps), body(Batch), verbatim()
        => settle::ack(Format, HeaderMap, List<MessageIds>) -> JsonOrCbor<Settled>;

    /// Returns parked messages to the queue, or ends their wait for a retry.
    #[openapi(reply("the result is durable"))]
    RETRY_PARKED: POST "/v1/queue/retry", callers(Apps), body(Batch)
        => settle::retry(Format, HeaderMap, List<MessageIds>) -> JsonOrCbor<Settled>;

    /// Returns leased messages for a retry with backoff, or parks them. Name
    /// each by its `lease`: an id ends whichever lease the message has by now. Without `delay` or `unread`, a request fails
    /// at once.
    #[openapi(reply("the result is durable"))]
    NACK: POST "/v1/nack", callers(Apps), body(Batch), verbatim()
        => settle::nack(Query<settle::NackParams>, Format, HeaderMap, List<settle::NackRequest>) -> JsonOrCbor<Settled>;

    /// Extends timed leases. One that has already ended is listed as unknown.
    #[openapi(reply("the result"))]
    EXTEND_LEASES: POST "/v1/extend", callers(Apps), body(Batch)
        => settle::extend_leases(Query<settle::ExtendParams>, Format, HeaderMap, List<MessageIds>)
        -> JsonOrCbor<Settled>;

    /// Opens a consumer for `/v1/receive`. Its leases end when this connection closes.
    #[openapi(reply("one line, which `heartbeat` repeats; the stream ends when the node stops"))]
    OPEN_CONSUMER: GET "/v1/consumer", callers(Apps), waits(AsStream)
        => consumers::open_consumer(Caller, Query<consumers::ConsumerParams>) -> JsonLines<ConsumerOpened>;

    /// Ends a consumer's wait in `/v1/receive`, and leases it nothing more. It can then settle what it
    /// holds and close, without a failure being counted for a message that it never saw.
    #[openapi(reply("the consumer"))]
    STOP_CONSUMER: POST "/v1/consumer/stop", callers(Apps)
        => consumers::stop_consumer(Query<consumers::StopConsumerParams>) -> Json<ConsumerOpened>;

    /// Lists the consumers, and their running jobs with their age.
    #[openapi(reply("the consumers and jobs"))]
    LIST_CONSUMERS: GET "/v1/consumers"
        => activity::list_consumers(Query<activity::ConsumersParams>) -> Json<ConsumersReport>;

    /// Wait until the node has the current names, its mail and its subscriptions' posts, or no server is answering.
    #[openapi(reply("The wait has ended"))]
    CATCH_UP: GET "/v1/queue/ready", callers(Apps)
        => ready::catch_up(Query<ready::CatchUpParams>) -> Json<ready::CatchUpReport>;

    /// Tell whether calls are waiting until the node is ready. A client asks this before it gives up on a late response.
    SHOW_READY_DELAY: GET "/v1/queue/ready/delay", callers(Apps)
        => ready::show_ready_delay() -> Json<ready::ReadyDelayReport>;

    // Backlogs, live messages and mail.

    /// Reads the pending and expired messages to one destination, with their bodies.
    #[openapi(reply("one page"))]
    READ_BACKLOG: POST "/v1/backlog/read"
        => backlog::read_backlog(Query<backlog::ReadParams>) -> Json<BacklogPage>;

    /// Sends the pending and expired messages of one destination to another instead, in their order.
    #[openapi(reply("how many were moved"))]
    MOVE_BACKLOG: POST "/v1/backlog/move"
        => backlog::move_backlog(Query<backlog::MoveParams>) -> Json<OutboxTally>;

    /// Sends the request body, of at most 16 KiB, as a live message. It is never stored, and the call never waits.
    ///
    /// A message that cannot leave is dropped and counted. The call fails with `live/refused` if that
    /// is known. With `reach` it finds that out, and can also fail with `live/offline`.
    #[openapi(reply("the message is in flight, or was dropped and counted"))]
    SEND_LIVE: POST "/v1/live", callers(SendingApps), confine(RequireNamespace), body(Message), waits(ToReach), verbatim()
        => live::send_live(Deferred<Query<live::SendLiveParams>>, Body) -> Json<LiveAccepted>;

    /// Streams the live messages of a namespace as JSON lines, or as server-sent events if the client accepts them.
    ///
    /// The listener is in effect once the head of the response has arrived. Every listener gets every message, and a slow
    /// one gets the newest 64 of each sender, or with `latest` only the newest.
    #[openapi(reply("the counts or, with `namespace`, a line for each message; the stream ends when the node stops or the token is replaced"))]
    #[openapi(also::<LiveLine>("application/x-ndjson"), also::<LiveLine>("text/event-stream"))]
    LISTEN_LIVE: GET "/v1/live", callers(SendingApps), confine(RequireNamespace), waits(AsStream), verbatim()
        => live::listen_live(Query<live::ListenLiveParams>, Option<Shrink>, HeaderMap) -> Written<LiveReport>;

    /// Lists unread mail, this node's mail holders, and the mail that it holds for others.
    INBOX: GET "/v1/inbox" => inbox::show() -> Json<InboxReport>;

    /// Fetches mail from the holders, then responds like `GET /v1/inbox`.
    FETCH_MAIL: POST "/v1/inbox/fetch" => inbox::fetch_mail() -> Json<InboxReport>;

    /// Tests each holder by depositing a mail and fetching it back.
    PROBE_INBOX: POST "/v1/inbox/probe" => inbox::probe() -> Json<ProbeReport>;

    // Groups.

    /// Lists the node's groups.
    LIST_GROUPS: GET "/v1/groups", callers(GroupApps)
        => groups::list(Query<groups::ListParams>) -> Json<GroupsReport>;

    /// Creates a group that this node owns and hosts.
    CREATE_GROUP: POST "/v1/groups"
        => groups::create(Json<CreateGroupRequest>) -> Json<GroupReport>;

    /// Removes an account from a group and rotates the group key.
    REMOVE_FROM_GROUP: POST "/v1/groups/remove"
        => groups::remove(Json<RemoveGroupRequest>) -> Json<GroupRemovalReport>;

    /// Streams posts until the client disconnects, the node leaves the group or is removed, or the node stops.
    FOLLOW_GROUP: POST "/v1/groups/follow", callers(GroupApps), confine(EndWithToken), waits(AsStream)
        => groups::follow(Json<ReadGroupRequest>) -> JsonLines<FollowLine>;

    /// Syncs with a host now.
    SYNC_GROUP: POST "/v1/groups/sync" => groups::sync(Json<GroupRequest>) -> Json<SyncedReport>;

    /// Estimates the cost of a sync without transferring posts.
    PLAN_SYNC: POST "/v1/groups/plan" => groups::plan(Json<GroupRequest>) -> Json<PlanReport>;

    /// Leaves a group and deletes its local posts.
    LEAVE_GROUP: POST "/v1/groups/leave" => groups::leave(Json<GroupRequest>) -> Json<LeftReport>;

    /// Adds an account, all contacts with a tag, or all members to a group and returns the ticket.
    INVITE_TO_GROUP: POST "/v1/groups/invite"
        => groups::invite::invite(Json<GroupInvitationRequest>) -> Json<GroupInvitationReport>;

    /// Joins a group with a ticket, or by its name.
    JOIN_GROUP: POST "/v1/groups/join"
        => groups::join::join(Json<JoinGroupRequest>, Deferred<Query<groups::join::JoinParams>>) -> Json<GroupReport>;

    /// Asks the members of a private overlay for the groups to which this node is invited. It takes up to 1.5 seconds.
    GROUP_INVITATIONS: GET "/v1/groups/invitations"
        => groups::join::group_invitations() -> Json<InvitedGroupsReport>;

    /// Posts to a group: up to 1,024 posts in JSON or CBOR, or with `group` in the query, the request body as one post.
    #[openapi(key("For 7 days, a repeat returns the first posts."), json_body::<groups::posts::Posts>())]
    POST_TO_GROUP: POST "/v1/groups/post", callers(GroupApps), verbatim()
        => groups::posts::post(Query<groups::posts::PostParams>, HeaderMap, RawBody) -> Json<PostsAccepted>;

    /// Reads a page of locally stored posts.
    ///
    /// With `Accept: application/cbor`, each `body` is a byte string and `text` is null.
    READ_GROUP: POST "/v1/groups/read", callers(GroupApps), verbatim()
        => groups::posts::read(Format, Json<ReadGroupRequest>, Query<groups::posts::ReadParams>) -> Written<PageReport>;

    /// Lists this node's posts that no host has confirmed. Reads of the log lack them until then.
    UNSENT_POSTS: POST "/v1/groups/unsent", callers(GroupApps)
        => groups::unsent::unsent(Json<UnsentPostsRequest>) -> Json<UnsentPostsReport>;

    /// Lists this node's posts that were refused or lost. They stay until they are retried or discarded.
    REFUSED_POSTS: POST "/v1/groups/refused", callers(GroupApps)
        => groups::refused::refused(Json<RefusedPostsRequest>) -> Json<RefusedPostsReport>;

    /// Posts the bodies of refused posts again, under new IDs.
    RETRY_POSTS: POST "/v1/groups/retry", callers(GroupApps)
        => groups::refused::retry_posts(Json<SettlePostsRequest>) -> Json<SettledPostsReport>;

    /// Deletes refused posts.
    DISCARD_POSTS: POST "/v1/groups/discard", callers(GroupApps)
        => groups::refused::discard_posts(Json<SettlePostsRequest>) -> Json<SettledPostsReport>;

    /// Changes a group's limits on this node, and returns those in force. With only `group`, it changes nothing.
    RETENTION: POST "/v1/groups/retention"
        => groups::retention::retention(Json<RetentionRequest>) -> Json<RetentionReport>;

    /// Feeds a group's posts into the receive queue, in the namespace `name`. A subscription that exists keeps its position.
    SUBSCRIBE: POST "/v1/groups/subscribe", callers(GroupApps)
        => groups::subscriptions::subscribe(Json<SubscribeRequest>) -> Json<SubscriptionReport>;

    /// Lists the subscriptions with their lag. After a start or an outage, it first waits for a sync, as a read does.
    LIST_SUBSCRIPTIONS: GET "/v1/groups/subscriptions", callers(GroupApps)
        => groups::subscriptions::list_subscriptions(Query<groups::subscriptions::SubscriptionsParams>)
        -> Json<SubscriptionsReport>;

    /// Deletes a subscription and its posts in the queue, and returns its last state.
    UNSUBSCRIBE: POST "/v1/groups/unsubscribe", callers(GroupApps)
        => groups::subscriptions::unsubscribe(Json<UnsubscribeRequest>) -> Json<SubscriptionReport>;

    /// Sends the request body, of at most 16 KiB, as a live message to each member of a group that listens.
    ///
    /// The call never waits, and the node counts as here for ten seconds after it. With `reach` it waits, and can fail with
    /// `live/no_host`.
    #[openapi(reply("the copies are in flight, or were dropped and counted"))]
    SEND_GROUP_LIVE: POST "/v1/groups/live", callers(GroupApps), body(Message), waits(ToReach), verbatim()
        => groups::rooms::send_group_live(Deferred<Query<groups::rooms::SendGroupLiveParams>>, Body)
        -> Json<GroupLiveAccepted>;

    /// Streams a group's live messages in one namespace, as `GET /v1/live` does. The node is here while the stream is open.
    #[openapi(reply("a line for each message; the stream ends when the node stops or is removed, or the token no longer reaches the group"))]
    #[openapi(also::<String>("text/event-stream"))]
    LISTEN_GROUP_LIVE: GET "/v1/groups/live", callers(GroupApps), waits(AsStream), verbatim()
        => groups::rooms::listen_group_live(Query<groups::rooms::ListenGroupLiveParams>, Option<Shrink>, HeaderMap)
        -> JsonLines<LiveLine>;

    /// Streams who is here in a group, a marker, and then who joins and leaves. The node is here while the stream is open.
    #[openapi(reply("a line for each change; the stream ends when the node stops or is removed, or the token no longer reaches the group"))]
    #[openapi(also::<String>("text/event-stream"))]
    PRESENCE: GET "/v1/groups/presence", callers(GroupApps), waits(AsStream), verbatim()
        => groups::rooms::presence(Query<groups::rooms::PresenceParams>, HeaderMap) -> JsonLines<PresenceLine>;

    /// Asks a host who is here in a group. The call does not make this node one of them.
    #[openapi(reply("the members that are here"))]
    WHO: GET "/v1/groups/who", callers(GroupApps), waits(Always), verbatim()
        => groups::rooms::who(Query<groups::rooms::WhoParams>) -> Json<WhoReport>;

    // Tables. They are groups, so the operations above create, join and leave them.

    /// Sets up to 1,024 keys of a table in a shared commit. They wait on this node until a host is reachable.
    PUT_KEYS: POST "/v1/tables/put", callers(GroupApps), body(Batch), verbatim()
        => groups::tables::put_keys(Json<PutKeysRequest>) -> Json<KeysWritten>;

    /// Deletes up to 1,024 keys of a table in a shared commit.
    DELETE_KEYS: POST "/v1/tables/delete", callers(GroupApps), body(Batch), verbatim()
        => groups::tables::delete_keys(Json<DeleteKeysRequest>) -> Json<KeysWritten>;

    /// Reads one key of a table.
    GET_KEY: POST "/v1/tables/get", callers(GroupApps), verbatim()
        => groups::tables::get_key(Json<GetKeyRequest>) -> Json<KeyReport>;

    /// Reads a page of the keys that start with a prefix.
    LIST_KEYS: POST "/v1/tables/list", callers(GroupApps), verbatim()
        => groups::tables::list_keys(Json<ListKeysRequest>) -> Json<KeysReport>;

    /// Reads a page of a watch: first the present values, then a marker, and then the changes.
    WATCH_KEYS: POST "/v1/tables/watch", callers(GroupApps), verbatim()
        => groups::tables::watch_keys(Json<WatchKeysRequest>, Query<groups::tables::WatchParams>) -> Json<ChangesReport>;

    // Files and remote objects.

    /// Lists the stored references.
    LIST_REFERENCES: GET "/v1/refs" => references::list_references() -> Json<ReferencesReport>;

    /// Revokes a reference that this node owns.
    REVOKE_REFERENCE: POST "/v1/refs/revoke"
        => references::revoke(Json<RevokeRequest>) -> Json<ReferenceReport>;

    /// Drops a stored reference.
    DROP_REFERENCE: DELETE "/v1/refs"
        => references::drop(Json<DropRequest>) -> Json<ReferenceReport>;

    /// Shares a file or folder and returns its ticket.
    SHARE: POST "/v1/share"
        => references::share(Caller, Query<references::ShareParams>, Json<ShareRequest>) -> Json<SharedContent>;

    /// Returns the ticket of a file or folder that this node shares.
    SHARE_TICKET: POST "/v1/refs/ticket"
        => references::share_ticket(Json<TicketRequest>) -> Json<TicketReport>;

    /// Streams a shared file in blocks until it is complete, the client disconnects, or the node stops.
    #[openapi(also::<String>("application/octet-stream"))]
    FETCH: POST "/v1/fetch", verbatim()
        => references::fetch(Query<references::FetchParams>, Json<FetchRequest>) -> JsonLines<FetchLine>;

    /// Stores the request body in the home and shares it, until its reference is revoked or dropped.
    SHARE_COPY: POST "/v1/share/copy", body(File)
        => share_copies::share_copy(Query<share_copies::CopyParams>, Body) -> Json<SharedContent>;

    /// Lists the peers that the node shares references with.
    LIST_REFERENCE_PEERS: GET "/v1/refs/peers"
        => reference_peers::list_reference_peers() -> Json<ReferencePeersReport>;

    /// Breaks all references between the node and a peer, and returns what they shared.
    RELEASE_REFERENCE_PEER: POST "/v1/refs/release"
        => reference_peers::release_reference_peer(Json<ReleasePeerRequest>) -> Json<ReferencePeerReport>;

    /// Lists the calls to this node's objects that keep ending their program.
    LIST_FATAL_CALLS: GET "/v1/refs/fatal-calls"
        => fatal_calls::list_fatal_calls() -> Json<FatalCallsReport>;

    /// Opens a session in which a program publishes and calls remote objects.
    ///
    /// It needs the headers `Connection: upgrade` and `Upgrade: overlane-objects/1`, and no `Origin`.
    #[openapi(reply("the request asked for no upgrade"))]
    #[openapi(status(101, "the connection now carries the session's frames"))]
    OPEN_OBJECT_SESSION: GET "/v1/objects", callers(AppSessions)
        => objects::open_object_session(Request) -> Written<objects::ObjectProtocols>;

    // Contacts and applications.

    /// Lists the contacts and the blocked accounts.
    ///
    /// Every route accepts a contact's name in place of a DID. In responses, a field that holds a
    /// contact's DID gets a sibling with the suffix `_name`, and a list of DIDs gets a map with the
    /// suffix `_names`. Published names work too, and have the suffixes `_published_name` and `_published_names`.
    #[openapi(reply("the contact list"))]
    LIST_CONTACTS: GET "/v1/contacts", verbatim()
        => contacts::list_contacts() -> Json<ContactsReport>;

    /// Adds or renames a contact.
    #[openapi(reply("the contact"))]
    ADD_CONTACT: POST "/v1/contacts", verbatim()
        => contacts::add_contact(Json<AddContactRequest>) -> Json<ContactChanged>;

    /// Adds a ticket's node under the name in the ticket, unless the node or the name is already listed.
    #[openapi(reply("the account"))]
    ADD_TICKET_CONTACT: POST "/v1/contacts/ticket", verbatim()
        => contacts::add_ticket_contact(Json<TicketContactRequest>) -> Json<ContactChanged>;

    /// Removes a contact's name and tags. A blocked account stays blocked.
    ///
    /// A member keeps its published name, even if this node is the owner.
    #[openapi(reply("the account"))]
    REMOVE_CONTACT: DELETE "/v1/contacts", verbatim()
        => contacts::remove_contact(Json<ContactRequest>) -> Json<ContactChanged>;

    /// Refuses an account's messages, mail and reference calls, and hides its group posts.
    #[openapi(reply("the account"))]
    BLOCK_CONTACT: POST "/v1/contacts/block", verbatim()
        => contacts::block(Json<ContactRequest>) -> Json<ContactChanged>;

    /// Unblocks an account.
    #[openapi(reply("the account"))]
    UNBLOCK_CONTACT: POST "/v1/contacts/unblock", verbatim()
        => contacts::unblock(Json<ContactRequest>) -> Json<ContactChanged>;

    /// Adds tags to an account. One without a name becomes a contact, named after the first tag.
    #[openapi(reply("the contact"))]
    TAG_CONTACT: POST "/v1/contacts/tag", verbatim()
        => contacts::tag_contact(Json<TagRequest>) -> Json<ContactChanged>;

    /// Removes tags from a contact.
    #[openapi(reply("the contact"))]
    UNTAG_CONTACT: POST "/v1/contacts/untag", verbatim()
        => contacts::untag_contact(Json<TagRequest>) -> Json<ContactChanged>;

    /// Lists the applications with their queues.
    LIST_APPS: GET "/v1/apps" => apps::list_apps() -> Json<AppsReport>;

    /// Declares an application. One that exists keeps its token, and the settings that the request omits.
    #[openapi(reply("the declaration is durable"))]
    ADD_APP: POST "/v1/apps" => apps::add_app(Json<AddAppRequest>) -> Json<AppChanged>;

    /// Removes an application and its token. Its messages stay in both queues.
    #[openapi(reply("the removal is durable"))]
    REMOVE_APP: DELETE "/v1/apps" => apps::remove_app(Json<AppNameRequest>) -> Json<AppChanged>;

    /// Replaces an application's token.
    #[openapi(reply("the old token no longer works"))]
    REPLACE_APP_TOKEN: POST "/v1/apps/token"
        => apps::replace_app_token(Json<AppNameRequest>) -> Json<AppChanged>;

    // The private overlay.

    /// List the members and invitations of this node's private overlay.
    #[openapi(reply("The overlay"))]
    SHOW_OVERLAY: GET "/v1/overlay"
        => overlay::show_overlay(Query<overlay::OverlayParams>) -> Json<OverlayReport>;

    /// Issue an invitation to the private overlay, as its owner or an administrator.
    #[openapi(reply("The invitation is saved"))]
    INVITE_MEMBER: POST "/v1/overlay/invite"
        => overlay::invite_member(Json<InviteRequest>) -> Json<InviteReport>;

    /// Accept an invitation and add its issuer as a peer. `POST /v1/overlay/await-join` gives the result.
    #[openapi(reply("The node is dialling the owner"))]
    JOIN_OVERLAY: POST "/v1/overlay/join"
        => overlay::join_overlay(Json<JoinOverlayRequest>) -> Json<PeerChanged>;

    /// Remove a member, and revoke the invitation that admitted it unless that is shared. Servers set its mail aside.
    #[openapi(reply("The overlay after the removal"))]
    REMOVE_MEMBER: POST "/v1/overlay/remove"
        => overlay::remove_member(Json<RemoveMemberRequest>) -> Json<OverlayReport>;

    /// Revoke an invitation. The accounts that it admitted stay members.
    #[openapi(reply("The overlay after the revocation"))]
    REVOKE_INVITATION: POST "/v1/overlay/revoke"
        => overlay::revoke_invitation(Json<RevokeInvitationRequest>) -> Json<OverlayReport>;

    /// Wait for the result of `POST /v1/overlay/join`, or of `POST /v1/peers` with a ticket's URLs.
    #[openapi(reply("The dial has ended, or the time is up"))]
    AWAIT_JOIN: POST "/v1/overlay/await-join"
        => join_status::await_join(Json<AwaitJoinRequest>) -> Json<JoinStatusReport>;

    /// Give a member a name in the team's directory, as the owner or an administrator.
    #[openapi(reply("The overlay after the change"))]
    RENAME_MEMBER: POST "/v1/overlay/rename"
        => member_names::rename_member(Json<RenameMemberRequest>) -> Json<OverlayReport>;

    /// Give a member tags in the team's directory.
    #[openapi(reply("The overlay after the change"))]
    TAG_MEMBER: POST "/v1/overlay/tag"
        => member_names::tag_member(Json<MemberTagsRequest>) -> Json<OverlayReport>;

    /// Take tags from a member in the team's directory.
    #[openapi(reply("The overlay after the change"))]
    UNTAG_MEMBER: POST "/v1/overlay/untag"
        => member_names::untag_member(Json<MemberTagsRequest>) -> Json<OverlayReport>;

    /// Remove a member, and issue a ticket with its name, tags and confinement.
    #[openapi(reply("The ticket, and what the old machine leaves behind"))]
    REPLACE_MEMBER: POST "/v1/overlay/replace"
        => member_names::replace_member(Json<ReplaceMemberRequest>) -> Json<ReplacementReport>;

    /// Publish the names and tags that this node's contacts and older tickets have for members.
    #[openapi(reply("The imported and the skipped members"))]
    IMPORT_MEMBERS: POST "/v1/overlay/import"
        => member_names::import_members() -> Json<ImportReport>;

    /// Accept that a published name has moved to another account, and follow ordered moves from now on.
    #[openapi(reply("The overlay after the change"))]
    ACCEPT_NAME: POST "/v1/overlay/accept-name"
        => member_names::accept_name(Json<AcceptNameRequest>) -> Json<OverlayReport>;

    /// Wait until the members and names are current, or no server is answering. Sends do that by themselves.
    #[openapi(reply("The wait has ended"))]
    AWAIT_READY: GET "/v1/overlay/ready"
        => member_names::await_ready(Query<member_names::ReadyParams>) -> Json<ReadyReport>;

    /// Extend an invitation, or reopen one that has expired or is closed. Its ticket stays the same.
    #[openapi(reply("The overlay after the change"))]
    EXTEND_INVITATION: POST "/v1/overlay/extend"
        => tickets::extend_invitation(Json<ExtendInvitationRequest>) -> Json<OverlayReport>;

    /// Make a member an administrator, who can invite and remove members.
    #[openapi(reply("The overlay after the change"))]
    APPOINT_ADMIN: POST "/v1/overlay/appoint"
        => administration::appoint_admin(Json<MemberRequest>) -> Json<OverlayReport>;

    /// Make an administrator an ordinary member.
    #[openapi(reply("The overlay after the change"))]
    DISMISS_ADMIN: POST "/v1/overlay/dismiss"
        => administration::dismiss_admin(Json<MemberRequest>) -> Json<OverlayReport>;

    /// Admit a former member again without a ticket, and release or discard its mail.
    #[openapi(reply("The overlay after the change"))]
    READMIT_MEMBER: POST "/v1/overlay/readmit"
        => administration::readmit_member(Json<ReadmitRequest>) -> Json<OverlayReport>;

    /// Register the key that can replace the overlay's owner. This is final.
    #[openapi(reply("The key is registered"))]
    SET_RECOVERY_KEY: POST "/v1/overlay/recovery_key"
        => administration::set_recovery_key(Json<RecoveryKeyRequest>) -> Json<RecoveryKeyReport>;

    /// Make this node the overlay's owner. Removes the previous owner and dismisses every administrator.
    #[openapi(reply("The overlay after the change"))]
    RECOVER_OVERLAY: POST "/v1/overlay/recover"
        => administration::recover_overlay(Json<RecoverOverlayRequest>) -> Json<OverlayReport>;

    // The node, its peers, and single transactions.

    /// Checks whether the node is healthy, and lists its problems.
    ///
    /// The status is 200 for an unhealthy node too, unless `strict` is set.
    HEALTH: GET "/v1/health"
        => handlers::health(Query<mode::HealthParams>) -> Written<HealthReport>;

    /// Returns the log filter and the latest log lines.
    LOG: GET "/v1/log" => handlers::log() -> Json<LogReport>;

    /// Changes the log filter until the node restarts.
    SET_LOG: PUT "/v1/log" => handlers::set_log(Json<LogRequest>) -> Json<LogReport>;

    /// Replaces the signing key (delegatee) with a new one.
    ROTATE_KEY: POST "/v1/key/rotate" => handlers::rotate(Json<Nothing>) -> Json<DelegateeReport>;

    /// Loads the delegation that `overlane key accept` installed, and signs with it from now on.
    RENEW_KEY: POST "/v1/key/renew" => handlers::renew(Json<Nothing>) -> Json<DelegateeReport>;

    /// Lists the open links and their lanes.
    LINKS: GET "/v1/links" => handlers::links() -> Json<LinksReport>;

    /// Lists up to 1,000 incoming and 1,000 outgoing replay streams.
    STREAMS: GET "/v1/streams" => handlers::streams() -> Json<StreamsReport>;

    /// Returns the node's links, peers, stores and counters.
    STATUS: GET "/v1/status" => handlers::status() -> Json<StatusReport>;

    /// Returns the node's metrics as OpenMetrics text.
    #[openapi(media_type("application/openmetrics-text"))]
    METRICS: GET "/metrics" => handlers::metrics() -> Written<String>;

    /// Lists the resource limits with their current and peak usage.
    BOUNDS: GET "/v1/bounds" => handlers::bounds() -> Json<BoundsReport>;

    /// Signs a message and sends it once, without retransmission.
    ///
    /// The message can be lost. For durable delivery, use `/v1/messages`.
    SEND_TRANSACTION: POST "/v1/transactions"
        => handlers::send_transaction(HeaderMap, Json<SendRequest>) -> Json<SendReceipt>;

    /// Signs a message without sending it, so that its bytes can be saved first. Send them soon with
    /// `/v1/offer_again`; `hold` and `receipt_ms` belong in that request.
    #[openapi(reply("the signed transaction"))]
    SIGN: POST "/v1/sign" => handlers::sign(Json<SendRequest>) -> Json<SendReceipt>;

    /// Sends already signed bytes. The destination admits them at most once.
    OFFER_AGAIN: POST "/v1/offer_again"
        => handlers::offer_again(Query<handlers::OfferParams>, Json<OfferAgainRequest>) -> Json<SendReceipt>;

    /// Lists the configured peers and the ring neighbours.
    PEERS: GET "/v1/peers" => handlers::peers() -> Json<PeersReport>;

    /// Pings a node through the ring.
    PING: POST "/v1/ping" => handlers::ping(Json<DestinationRequest>) -> Json<PingReport>;

    /// Traces the route to a node.
    ROUTE: POST "/v1/route" => handlers::route(Json<DestinationRequest>) -> Json<RouteReport>;

    /// Adds a peer to stay linked to.
    ADD_PEER: POST "/v1/peers" => handlers::add_peer(Json<PeerRequest>) -> Json<PeerChanged>;

    /// Removes a configured peer and closes its link.
    DROP_PEER: DELETE "/v1/peers" => handlers::drop_peer(Json<PeerRequest>) -> Json<PeerChanged>;

    /// Returns replay verdicts in ten-second intervals.
    ADMISSIONS: GET "/v1/admissions" => handlers::admissions() -> Json<AdmissionsReport>;

    /// Sends a large single transaction. The request is an [`UploadRequest`] as one line of JSON, followed by the
    /// raw body.
    UPLOAD: POST "/v1/transactions/upload", body(Upload)
        => upload::upload(HeaderMap, RawBody) -> JsonLines<UploadLine>;

    /// Traces a transaction: its signing, route, holders, and admission or refusal.
    EXPLAIN: POST "/v1/explain" => story::explain(Json<ExplainRequest>) -> Json<TransactionReport>;

    /// Tells whether this daemon is active or a standby.
    MODE: GET "/v1/mode" => standby::mode() -> Json<ModeReport>;

    /// Runs every check that the node can do alone, as `overlane doctor` shows them. It dials nobody.
    #[openapi(reply("the results"))]
    LIST_CHECKS: GET "/v1/checks"
        => checks::list_checks(Query<checks::ChecksParams>) -> Json<checks::ChecksReport>;

    /// Lists the clock offsets, duplicate identities and nodes with another protocol that the node currently observes.
    #[openapi(reply("the observed faults"))]
    DIAGNOSIS: GET "/v1/diagnosis" => diagnosis::diagnosis() -> Json<DiagnosisReport>;

    /// Streams node events as JSON lines, or as server-sent events if the client accepts them.
    #[openapi(also::<EventLine>("text/event-stream"))]
    EVENTS: GET "/v1/events", waits(AsStream) => streams::events(HeaderMap) -> JsonLines<EventLine>;

    /// Keeps a daemon that runs with `--stop-when-unused` running while this connection is open.
    #[openapi(reply("one line; the stream ends when the node stops"))]
    ATTACH: POST "/v1/attach", waits(AsStream) => attach::attach() -> JsonLines<attach::Attached>;

    /// Ends an attachment, even if a forked process holds its connection open. A repeat has no effect.
    #[openapi(reply("the attachment has ended"))]
    DETACH: POST "/v1/detach"
        => attach::detach(Query<attach::DetachParams>) -> Json<attach::Detached>;

    /// Takes a consistent backup of the running node's home directory.
    ///
    /// The node writes it, so it must be able to write there, and see the same directory as the caller.
    BACKUP: POST "/v1/backup" => backup::backup(Caller, Json<BackupRequest>) -> Json<BackupReport>;

    /// Streams a consistent snapshot of the home directory, from which `overlane backup` writes a backup.
    ///
    /// The node's writes pause until the stream has been read.
    #[openapi(reply("JSON lines, with raw bytes after each `data` line"), media_type("application/octet-stream"))]
    STREAM_BACKUP: POST "/v1/backup/stream"
        => backup::stream_backup(Json<Nothing>) -> Written<String>;

    /// Lists the URLs at which other nodes can dial this one.
    URLS: GET "/v1/urls" => urls::urls() -> Json<UrlsReport>;

    /// Adds the host of a URL to `links.advertise`, at once and in the configuration file. Loopback is ignored.
    ///
    /// Configured peers also test the URL, and then introduce this node as a spare server.
    ADVERTISE: POST "/v1/advertised"
        => advertised::advertise(Json<PeerRequest>) -> Json<AdvertisedReport>;

    /// Tests the spare servers, and reports whether this node can be one. It may take ten seconds.
    SERVERS: GET "/v1/servers" => spares::servers() -> Json<ServersReport>;

    /// Returns this OpenAPI document.
    OPENAPI: GET "/v1/openapi.json", callers(Apps), verbatim()
        => openapi::document() -> Written<serde_json::Value>;

    // The dashboard.

    /// Returns the dashboard's address, opening a loopback listener if `api.listen` is not set.
    ///
    /// That listener and its token last until the node stops.
    #[openapi(reply("the address"))]
    OPEN_DASHBOARD: POST "/v1/dashboard"
        => dashboard::routes::open_dashboard(Json<Nothing>) -> Json<DashboardReport>;

    /// Returns each application's queue depths and message counts over the last hour.
    ///
    /// The history is kept in memory, so it begins when the node starts.
    #[openapi(reply("the history"))]
    APP_HISTORY: GET "/v1/apps/history"
        => dashboard::routes::app_history() -> Json<state::history::HistoryReport>;

    /// Creates a ticket with which another node joins this one's network.
    ///
    /// In a private overlay it is an invitation with the default lifetime and number of uses.
    #[openapi(reply("the ticket"))]
    INVITE_NODE: POST "/v1/invite"
        => dashboard::routes::invite_node(Json<dashboard::routes::NodeTicketRequest>)
        -> Json<dashboard::routes::NodeTicketReport>;

    /// Returns the dashboard page. The page needs no token, but its API requests do.
    #[openapi(reply("the page"), media_type("text/html"))]
    DASHBOARD_PAGE: GET "/dashboard", callers(Browsers) => dashboard::page() -> Written<String>;

    /// Returns a script or stylesheet of the dashboard.
    #[openapi(reply("the file"), media_type("text/javascript"), also::<String>("text/css"))]
    #[openapi(also::<String>("image/svg+xml"), in_path("The file name."))]
    DASHBOARD_FILE: GET "/dashboard/{file}", callers(Browsers)
        => dashboard::file(Deferred<InPath>) -> Written<String>;
}
