import { existsSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { BodyReader, decodeText } from "../bodies.js";
import { OverlaneError } from "../errors.js";
import { keyOf, refuseUnknown } from "../options.js";
import { joinStart } from "../posts.js";
import { requireTable, Table } from "../table.js";
import { retryParked } from "../worker.js";
import { RECONNECT_MS, duration, hasCode, isGone, isUnanswered } from "./api.js";
import { Bridge } from "./bridge.js";
import { Consumer } from "./consumer.js";
import { Group, Groups } from "./groups.js";
import { LiveMessages } from "./live.js";
import { leasedMessage } from "./message.js";
import { Objects, makeProxy } from "./objects.js";
import * as reports from "./reports.js";
import { Sends } from "./sends.js";
import { MemberStream, STREAM_PROTOCOL } from "./streams.js";
import { DaemonWorker } from "./worker.js";

/** @import { Abortable, Body, CodedError, ConsumeOptions, JoinGroupOptions, Reply, Selection, SendStatus, Usage } from "../records.js" */
/** @import { Live, PublishedName } from "../records.js" */
/** @import { Call } from "./api.js" */
/** @import { BatchMessage, Contact, Handler, InviteOptions, Member, Message, MessageInfo, ReceiveOptions, Replacement, ReplaceOptions, RequestOptions, SendOptions } from "./records.js" */
/** @import { Fetched, Share, ShareStatus } from "./records.js" */
/** @import { Session } from "./session.js" */

const REQUEST_TIMEOUT_DEFAULT_MS = 5000;
/** The daemon's own error for a request says more, so it gets this long to arrive. */
const REQUEST_GRACE_MS = 1000;
const OUTCOME_POLL_MS = 3_600_000;

/** @param {string} message */
const badRequest = (message) => new OverlaneError("api/bad_request", "usage", message);

/** @param {string} id */
function outboxPath(id) {
  // An empty or dotted segment would name another route, such as the one that cancels everything.
  if (/^\.*$/.test(id)) throw new OverlaneError("delivery/bad_id", "usage", `"${id}" is not a message id`);
  return `/v1/outbox/${encodeURIComponent(id)}`;
}

/** @param {string | URL} path */
function absolute(path) {
  // An empty path would name the working directory.
  if (path === "") throw new TypeError("the path is empty");
  return path instanceof URL ? fileURLToPath(path) : resolve(path);
}

/** A client of a local daemon, which `open` returns. A peer argument is a contact's name, a DID or `self`. */
export class OverlaneNode {
  #api;
  #home;
  #session;
  #bodies = new BodyReader();
  #sends;
  #groups;
  #live;
  #bridge;
  /** @type {Set<AbortController>} Each ends a command that may wait without end. */
  #transfers = new Set();
  /** @type {Set<MemberStream>} */
  #streams = new Set();
  /** @type {Set<Consumer>} */
  #consumers = new Set();
  /** @type {Map<string, Consumer>} The consumers that hold the messages of `receive`, by message id. */
  #holders = new Map();
  /** @type {Promise<void> | undefined} */
  #closing;
  /** @type {Set<DaemonWorker>} */
  #workers = new Set();
  /** @type {(failure: CodedError | undefined) => void} */
  #resolveClosed = () => {};

  /**
   * @param {Session} session
   * @param {{ did: string, did_key: string, network: number }} identity
   */
  constructor(session, identity) {
    const { api, home } = (this.#session = session);
    this.#api = api;
    this.#sends = new Sends(api);
    this.#live = new LiveMessages(session);
    this.#groups = new Groups(
      api, (handler, options) => this.consume(handler, options), (operation, signal) => this.#persist(operation, signal), this.#live,
    );
    this.#home = home;
    this.#bridge = new Bridge(session, makeProxy);
    /** @readonly Publishes and calls remote objects. */
    this.objects = new Objects(this.#bridge);
    /** @readonly This node's address. It is empty with an application's token, which cannot read it. */
    this.did = identity.did;
    /** @readonly The address with its public key. */
    this.didKey = identity.did_key;
    /** @readonly */
    this.network = identity.network;
    /** @readonly Whether `open` created the identity. */
    this.created = home?.created ?? false;
    /**
     * Resolves to undefined after `close`, or to an error if the daemon that `open` started has exited and is not restarted.
     * @readonly
     * @type {Promise<CodedError | undefined>}
     */
    this.closed = new Promise((resolve) => (this.#resolveClosed = resolve));
    session.onFailure = this.#resolveClosed;
  }

  /**
   * Waits until the node has the current names, its mail and its subscriptions' posts, or no server answers. Resolves to
   * false in the second case. Calls that depend on those wait by themselves, unless they only look, as `queue` does.
   * @returns {Promise<boolean>}
   */
  async ready() {
    return (await this.#api.call("GET", "/v1/queue/ready")).current;
  }

  /**
   * Resolves to a ticket for `join`. In a private overlay it is a secret.
   * @param {InviteOptions} [options]
   * @returns {Promise<string>}
   */
  async invite({ name, tags = [], urls = [], uses, expiresMs, shared, confined, server, ...unknown } = {}) {
    refuseUnknown("invite", unknown);
    const options = [...urls.map((url) => ["url", url]), ...tags.map((tag) => ["tag", tag]), ["uses", uses], ["expires", duration(expiresMs)], ["server", server]];
    const flags = options.flatMap(([flag, value]) => (value === undefined ? [] : `--${flag}=${value}`)).concat(shared ? "--shared" : [], confined ? "--confined" : []);
    return (await this.#command(["invite", ...flags, "--", ...(name === undefined ? [] : [name])])).ticket;
  }

  /**
   * Links to a ticket's node and resolves to its DID. The peer is saved and redialled even if this rejects.
   * With the ticket of a saved peer, it also resolves while that peer is offline.
   * @param {string} ticket
   * @param {Abortable} [options]
   * @returns {Promise<string>}
   */
  async join(ticket, { signal, ...unknown } = {}) {
    refuseUnknown("join", unknown);
    const { did, changed, joined, failure } = await this.#command(["join", "-"], { input: ticket, signal });
    if (failure && !joined && (changed || failure.error !== "link/unreachable")) throw new OverlaneError(failure.error, failure.fault, failure.message);
    return did;
  }

  /**
   * @param {string[]} command
   * @param {{ input?: string, signal?: AbortSignal }} [options]
   */
  async #command(command, options) {
    if (!this.#home) throw badRequest(`${command[0]} needs the node's home instead of \`url\``);
    // The program would work on the home even without its daemon, or beyond a token's rights.
    await this.status();
    return this.#home.run(command, options);
  }

  /**
   * Lists the named and the blocked accounts.
   * @returns {Promise<Contact[]>}
   */
  async contacts() {
    return (await this.#api.call("GET", "/v1/contacts")).contacts.map(reports.contact);
  }

  /**
   * Lists the names in the team's directory.
   * @returns {Promise<PublishedName[]>}
   */
  async names() {
    const { published = {} } = await this.#api.call("GET", "/v1/contacts");
    const { owner_status: owner, members } = await this.#api.call("GET", "/v1/overlay", { query: { brief: true } });
    const moved = [owner, ...members].filter((member) => member?.moved_name);
    return [
      ...Object.entries(published).map(([did, name]) => ({ name, did, moved: false })),
      ...moved.map(({ did, moved_name: name }) => ({ name, did, moved: true })),
    ].sort((one, other) => (one.name < other.name ? -1 : 1));
  }

  /**
   * Accepts that a published name has moved to another account.
   * @param {string} name
   */
  async acceptName(name) {
    await this.#api.call("POST", "/v1/overlay/accept-name", { json: { name } });
  }

  /**
   * Lists the team's members, including removed ones. On other nodes, the owner comes first.
   * @returns {Promise<Member[]>}
   */
  async members() {
    const { owner_status: owner, members } = await this.#api.call("GET", "/v1/overlay");
    return [owner, ...members].filter(Boolean).map(reports.member);
  }

  /**
   * Gives a member tags in the team's directory, and with them their groups. It needs an administrator.
   * @param {string} member
   * @param {...string} tags
   */
  async tagMember(member, ...tags) {
    await this.#api.call("POST", "/v1/overlay/tag", { json: { member, tags } });
  }

  /**
   * Takes tags from a member. It needs an administrator.
   * @param {string} member
   * @param {...string} tags
   */
  async untagMember(member, ...tags) {
    await this.#api.call("POST", "/v1/overlay/untag", { json: { member, tags } });
  }

  /**
   * Changes a member's name for the whole team. It needs an administrator.
   * @param {string} member
   * @param {string} name
   */
  async renameMember(member, name) {
    await this.#api.call("POST", "/v1/overlay/rename", { json: { member, name } });
  }

  /**
   * Removes a member, and closes the ticket that admitted it. It needs an administrator.
   * @param {string} member
   * @param {Pick<ReplaceOptions, "keepTicket">} [options]
   */
  async removeMember(member, { keepTicket, ...unknown } = {}) {
    refuseUnknown("removeMember", unknown);
    await this.#api.call("POST", "/v1/overlay/remove", { json: { member, keep_invitation: keepTicket } });
  }

  /**
   * Like `removeMember`, and resolves to a ticket with the member's name, tags and confinement.
   * @param {string} member
   * @param {ReplaceOptions} [options]
   * @returns {Promise<Replacement>}
   */
  async replaceMember(member, { keepTicket, expiresMs, urls, server, ...unknown } = {}) {
    refuseUnknown("replaceMember", unknown);
    const json = { member, keep_invitation: keepTicket, lifetime_ms: expiresMs, urls, server };
    return reports.replacement(await this.#api.call("POST", "/v1/overlay/replace", { json }));
  }

  /**
   * Names an account. If `peer` is a ticket of an open network, the node also dials it.
   * @param {string} name
   * @param {string} peer
   */
  async addContact(name, peer) {
    return reports.contact((await this.#api.call("POST", "/v1/contacts", { json: { name, peer } })).contact);
  }

  /**
   * Removes a contact.
   * @param {string} peer
   */
  async removeContact(peer) {
    await this.#api.call("DELETE", "/v1/contacts", { json: { peer } });
  }

  /**
   * @param {string} path
   * @param {Body[]} bodies
   * @param {(bodies: (string | Uint8Array)[]) => Call} describe Must copy the bytes, which the caller may reuse.
   */
  #postInOrder(path, bodies, describe) {
    return this.#bodies.submit(bodies, (bodies) => this.#sends.post(path, describe(bodies)));
  }

  /**
   * @param {string} path
   * @param {Body} body
   * @param {Call} call
   * @param {number | undefined} waitMs A second call does the waiting, so that later sends are not held up.
   */
  async #send(path, body, call, waitMs) {
    const sent = reports.sendStatus(await this.#postInOrder(path, [body], ([body]) => ({ ...call, body: Buffer.from(body) })));
    if (!waitMs || sent.final) return sent;
    // The message is accepted, so an error here would only provoke a second one.
    const later = await this.#api.call("GET", outboxPath(sent.id), { waitMs }).catch(() => undefined);
    return later ? reports.sendStatus({ ...later, duplicate: sent.duplicate }) : sent;
  }

  /**
   * Resolves when the message is durable in the outbox. Calls keep their order without being awaited.
   * Consecutive ones to one peer share a call to the daemon, and each has its own result.
   * @param {string} to
   * @param {Body} body
   * @param {SendOptions} [options]
   */
  async send(to, body, { key, id, namespace, fileName, ttlMs, waitMs, receipt, headers, ...unknown } = {}) {
    refuseUnknown("send", unknown);
    fileName ??= body instanceof File ? body.name : undefined;
    const query = { to, namespace, file_name: fileName, ttl: duration(ttlMs), alone: receipt };
    return this.#send("/v1/messages", body, { query, key: keyOf(key, id), headers }, waitMs);
  }

  /**
   * Like `send`, to `all` other members of the team, or to the members and contacts with `tag`, under one id.
   * @param {{ all: true } | { tag: string }} to
   * @param {Body} body
   * @param {Omit<SendOptions, "receipt">} [options]
   */
  async sendMany(to, body, { key, id, namespace, fileName, ttlMs, waitMs, headers, ...unknown } = {}) {
    refuseUnknown("sendMany", unknown);
    fileName ??= body instanceof File ? body.name : undefined;
    const query = { ...to, namespace, file_name: fileName, ttl: duration(ttlMs) };
    return this.#send("/v1/messages/many", body, { query, key: keyOf(key, id), headers }, waitMs);
  }

  /**
   * Queues up to 8,192 messages, all or none.
   * @param {string} to
   * @param {BatchMessage[]} messages
   * @returns {Promise<{ id: string }[]>}
   */
  async sendBatch(to, messages) {
    const ttlMs = messages[0]?.ttlMs;
    const needsSend = (/** @type {SendOptions} */ it) => it.ttlMs !== ttlMs || it.fileName || it.receipt;
    if (messages.some(needsSend)) throw badRequest("a batch has one ttlMs, and no fileName or receipt; use send for those");
    const options = messages.map(({ key, id, namespace, headers, ...others }) => {
      refuseUnknown("sendBatch", { ...others, body: undefined, ttlMs: undefined });
      return { key: keyOf(key, id), namespace, headers };
    });
    const encode = (/** @type {string | Uint8Array} */ it) => (typeof it === "string" ? { text: it } : { hex: Buffer.from(it).toString("hex") });
    const { ids } = await this.#postInOrder("/v1/messages/batch", messages.map(({ body }) => body), (bodies) => (
      { query: { to, ttl: duration(ttlMs) }, json: { messages: bodies.map((body, n) => ({ ...options[n], ...encode(body) })) } }
    ));
    return ids.map((/** @type {string} */ id) => ({ id }));
  }

  /**
   * Sends a request and resolves to its reply. Rejects with `request/failed`, `request/offline`, `request/no_consumer` or `request/timed_out`.
   * @param {string} to
   * @param {Body} body
   * @param {RequestOptions} [options]
   * @returns {Promise<Reply>}
   */
  async request(to, body, { key, id, namespace, headers, timeoutMs = REQUEST_TIMEOUT_DEFAULT_MS, signal, ...unknown } = {}) {
    refuseUnknown("request", unknown);
    const query = { to, namespace, timeout: duration(timeoutMs) }, limitMs = Number(timeoutMs) + REQUEST_GRACE_MS;
    const reply = await this.#bodies.submit([body], ([body]) => (
      this.#api.call("POST", "/v1/request", { query, key: keyOf(key, id), body: Buffer.from(body), headers, signal, limitMs, after: this.#sends.settled })
    )).catch((error) => {
      if (!isUnanswered(error)) throw error;
      throw new OverlaneError("request/timed_out", "refused_by_bound", `${error.message}; the handler may have run`);
    });
    const bytes = reports.body(reply);
    return { id: reply.id, body: bytes, ...(reply.headers && { headers: reply.headers }), text: () => decodeText(bytes) };
  }

  /**
   * Sends and receives messages that are never stored, such as readings and cursors.
   * @param {string} namespace
   * @returns {Live}
   */
  live(namespace) {
    return this.#live.of(namespace);
  }

  /**
   * Resolves to a sent message's state. `waitMs` waits for a final one, or with `settled`, for the first attempt's result.
   * @param {string} id
   * @param {{ waitMs?: number, until?: "final" | "settled" }} [options]
   */
  async sendStatus(id, { waitMs, until, ...unknown } = {}) {
    refuseUnknown("sendStatus", unknown);
    return reports.sendStatus(await this.#api.call("GET", outboxPath(id), { query: { until }, waitMs }));
  }

  /**
   * Waits until a sent message is delivered, rejected, cancelled or expired, also across restarts of the daemon.
   * @param {string} id
   * @param {Abortable} [options]
   */
  async outcome(id, { signal, ...unknown } = {}) {
    refuseUnknown("outcome", unknown);
    for (;;) {
      const status = reports.sendStatus(await this.#persist(() => this.#api.call("GET", outboxPath(id), { waitMs: OUTCOME_POLL_MS, signal }), signal));
      if (status.final) return status;
      await sleep(RECONNECT_MS);
    }
  }

  /**
   * Stops retransmitting a message. If it had been transmitted, its state is `cancelled_unconfirmed`.
   * @param {string} id
   */
  async cancel(id) {
    return reports.sendStatus(await this.#api.call("DELETE", outboxPath(id)));
  }

  /**
   * Cancels every pending message to a destination. `unconfirmed` counts those that may still arrive.
   * @param {string} to
   * @returns {Promise<{ messages: number, unconfirmed: number }>}
   */
  cancelAll(to) {
    return this.#api.call("DELETE", "/v1/outbox", { query: { to } });
  }

  /**
   * Sends the body of an expired message as a new message.
   * @param {string} id
   */
  async resend(id) {
    return reports.sendStatus(await this.#api.call("POST", `${outboxPath(id)}/retry`));
  }

  /**
   * Retries the expired messages to a destination, in order. Those that may have arrived need `unconfirmed`.
   * @param {string} to
   * @param {{ unconfirmed?: boolean }} [options]
   * @returns {Promise<{ messages: number, unconfirmed: number }>}
   */
  retryAll(to, { unconfirmed, ...unknown } = {}) {
    refuseUnknown("retryAll", unknown);
    return this.#api.call("POST", "/v1/outbox/retry", { query: { to, unconfirmed } });
  }

  /**
   * Deletes the kept body of an expired or unconfirmed message. `messages` counts the deleted bodies.
   * @param {string} id
   * @returns {Promise<{ messages: number, unconfirmed: number }>}
   */
  discard(id) {
    return this.#api.call("POST", `${outboxPath(id)}/discard`);
  }

  /**
   * Deletes all kept bodies for a destination. Pending messages stay.
   * @param {string} to
   * @returns {Promise<{ messages: number, unconfirmed: number }>}
   */
  discardAll(to) {
    return this.#api.call("POST", "/v1/outbox/discard", { query: { to } });
  }

  /**
   * Lists pending messages or, with `failed`, those that ended undelivered. `after` takes the last id of a page.
   * @param {{ to?: string, failed?: boolean, after?: string, limit?: number }} [options]
   * @returns {Promise<SendStatus[]>}
   */
  async outbox(options = {}) {
    return (await this.#api.call("GET", "/v1/outbox", { query: options })).messages.map(reports.sendStatus);
  }

  /**
   * @template T
   * @param {() => Promise<T>} operation
   * @param {AbortSignal} [signal]
   * @returns {Promise<T>}
   */
  #persist(operation, signal) {
    return this.#session.persist(operation, () => this.#closing, signal);
  }

  /**
   * Waits for a message from a consumer, which it opens if there is none or the daemon has restarted.
   * @param {Consumer | undefined} consumer
   * @param {ReceiveOptions} options
   * @param {{ max?: number, max_unacked?: number }} limits
   * @returns {Promise<[Consumer, any] | undefined>} Undefined if the node is closed.
   */
  async #next(consumer, options, limits) {
    const attempt = async () => {
      let received;
      try {
        if (!consumer) {
          this.#consumers.add((consumer = new Consumer(this.#api)));
          await consumer.open(options);
        }
        received = await consumer.next(limits, options.signal);
        return received && [consumer, received];
      } finally {
        if (!received) consumer = await this.#release(consumer);
      }
    };
    return this.#persist(attempt, options.signal).catch((error) => (this.#closing && isGone(error) ? undefined : Promise.reject(error)));
  }

  /** @param {Consumer | undefined} consumer */
  async #release(consumer) {
    await consumer?.close();
    if (consumer) this.#consumers.delete(consumer);
    return undefined;
  }

  /** @param {string} id A message that has been settled. */
  async #releaseHolder(id) {
    const consumer = this.#holders.get(id);
    this.#holders.delete(id);
    await this.#release(consumer);
  }

  /**
   * Waits for one message. It returns to the queue if the node is closed before its `ack`.
   * @param {ReceiveOptions} [options]
   * @returns {Promise<Message>}
   */
  async receive({ from, namespace, unordered, leaseMs, name, signal, ...unknown } = {}) {
    refuseUnknown("receive", unknown);
    const options = { from, namespace, unordered, leaseMs, name, signal };
    const next = await this.#next(undefined, options, { max: 1 });
    if (!next) throw new OverlaneError("node/closed", "usage", "this client is closed");
    const [consumer, received] = next;
    await this.#releaseHolder(received.id);
    if (options.leaseMs === undefined) this.#holders.set(received.id, consumer);
    else await this.#release(consumer);
    return this.#message(received);
  }

  /**
   * Yields messages until the node is closed, also across restarts of the daemon. Unacknowledged messages return to
   * the queue when the loop ends. `prefetch` bounds how many are unacknowledged at once. Without it, the loop leases as
   * many as it handles in 100 ms, and at most 64.
   * @param {ReceiveOptions & { prefetch?: number | undefined }} [options]
   * @returns {AsyncGenerator<Message, void, void>}
   */
  async *messages({ from, namespace, unordered, leaseMs, name, signal, prefetch, ...unknown } = {}) {
    refuseUnknown("messages", unknown);
    const options = { from, namespace, unordered, leaseMs, name, signal };
    // A timed lease must not run while its message waits here.
    const limits = { max: prefetch ?? (leaseMs === undefined ? undefined : 1), max_unacked: prefetch };
    /** @type {Consumer | undefined} */
    let consumer;
    try {
      for (let next; (next = await this.#next(consumer, options, limits));) {
        consumer = next[0];
        yield this.#message(next[1], options.unordered ? undefined : consumer);
      }
    } finally {
      await this.#release(consumer);
    }
  }

  /**
   * @param {any} received
   * @param {Consumer} [ordered] Gives its prefetched messages back after a failure, so that they wait behind the retry.
   * @returns {Message}
   */
  #message(received, ordered) {
    const settle = async (/** @type {string} */ path, /** @type {Call} */ call) => {
      await this.#persist(() => this.#api.call("POST", path, call));
      await this.#releaseHolder(received.id);
    };
    return leasedMessage(received, { api: this.#api, bodies: this.#bodies, settle, ordered });
  }

  /**
   * Calls `handler` with each message, also across restarts of the daemon. A return acknowledges the message, unless the
   * handler has settled it. An exception is logged, and the message is retried with backoff until it succeeds.
   * @param {Handler} handler
   * @param {ConsumeOptions} [options]
   * @returns {Promise<import("../records.js").Consumer>}
   */
  async consume(handler, { from, namespace, unordered, name, signal, concurrency, timeLimitMs, prefetch, count, idleTimeoutMs, ...unknown } = {}) {
    refuseUnknown("consume", unknown);
    if (this.#closing) throw new OverlaneError("node/closed", "usage", "this client is closed");
    const options = { from, namespace, unordered, name, signal, concurrency, timeLimitMs, prefetch, count, idleTimeoutMs };
    return new DaemonWorker(this.#session, handler, options).start(this.#workers);
  }

  /**
   * Deletes messages from the receive queue, whether parked or not. Unknown ids are ignored.
   * @param {string[]} ids
   */
  async ack(ids) {
    await this.#api.call("POST", "/v1/ack", { json: { ids } });
    await Promise.all(ids.map((id) => this.#releaseHolder(id.split(".")[0])));
  }

  /**
   * Lists waiting or parked messages. With `bodies`, it lists at most 136, and text of up to 30 KiB is in `body`.
   * @param {Selection & { parked?: boolean, limit?: number, bodies?: boolean }} [options]
   * @returns {Promise<(MessageInfo & { body: Uint8Array<ArrayBuffer> })[]>}
   */
  async queue({ bodies, ...options } = {}) {
    return (await this.#api.call("GET", "/v1/queue", { query: { ...options, text: bodies } })).messages.map(reports.message);
  }

  /**
   * Reads a received message with its whole body, without leasing it. `undefined` if it is not in the queue.
   * @param {string} id
   */
  async inspect(id) {
    const [found] = (await this.#api.call("GET", "/v1/queue", { query: { id, text: true } })).messages;
    return found ? reports.message(found) : undefined;
  }

  /**
   * Returns parked messages to the receive queue, or ends their wait for a retry.
   * @param {string[]} ids
   */
  async retry(ids) {
    await this.#api.call("POST", "/v1/queue/retry", { json: { ids } });
  }

  /**
   * Returns all parked messages to the receive queue, each once, and resolves to their number.
   * @param {Selection} [selection]
   * @returns {Promise<number>}
   */
  retryParked(selection = {}) {
    return retryParked(this, selection);
  }

  /**
   * Creates a group that this node owns and hosts. With `existOk`, it may own one of this name already.
   * With `forTag`, which needs an administrator, every member of the team with that tag is in the group. With `history`,
   * it can read the posts from before it got the tag.
   * @param {string} name
   * @param {{ existOk?: boolean, onlyOwnerPosts?: boolean, forTag?: string, history?: boolean }} [options] None can be changed later.
   * @returns {Promise<Group>}
   */
  async createGroup(name, { existOk, onlyOwnerPosts, forTag, history, ...unknown } = {}) {
    refuseUnknown("createGroup", unknown);
    return this.#create({ name, kind: onlyOwnerPosts ? "owner_log" : "log", for_tag: forTag, history }, existOk);
  }

  /**
   * Creates a table that this node owns and hosts. Only the owner writes, and the `writers` once they are members.
   * @param {string} name
   * @param {{ existOk?: boolean, writers?: string[], forTag?: string }} [options]
   * @returns {Promise<Table<Group>>}
   */
  async createTable(name, { existOk, writers, forTag, ...unknown } = {}) {
    refuseUnknown("createTable", unknown);
    const group = await this.#create({ name, kind: "table", writers, for_tag: forTag }, existOk);
    return new Table(this.#groups.tableSource(group.id), group);
  }

  /**
   * @param {{ name: string, kind: string, [option: string]: unknown }} json
   * @param {boolean | undefined} existOk
   */
  async #create(json, existOk) {
    return new Group(this.#groups, await this.#api.call("POST", "/v1/groups", { json }).catch(async (error) => {
      const existing = existOk && hasCode(error, "group/name_taken") && await this.#groups.find(json.name);
      return existing?.owned && existing.kind === json.kind ? existing : Promise.reject(error);
    }));
  }

  /**
   * Finds a table of this node by its name or id. `joinGroup` joins one.
   * @param {string} name
   * @returns {Promise<Table<Group>>}
   */
  async table(name) {
    const report = await this.#groups.find(name);
    requireTable(report);
    return new Table(this.#groups.tableSource(report.group), new Group(this.#groups, report));
  }

  /**
   * Joins a group whose owner has invited this node. A repeat is harmless.
   * @param {string} ticket In a private overlay, the group's name is enough.
   * @param {JoinGroupOptions} [options]
   * @returns {Promise<Group>}
   */
  async joinGroup(ticket, { name, owner, from, last, publishOnly, signal, ...unknown } = {}) {
    refuseUnknown("joinGroup", unknown);
    const start = joinStart({ from, last, publishOnly });
    const json = { ticket, name, owner, from: start.from, since_ms: start.sinceMs, last: start.last, publish_only: start.publishOnly };
    return new Group(this.#groups, await this.#api.call("POST", "/v1/groups/join", { query: { exist_ok: true }, json, signal }));
  }

  /**
   * Finds a group of this node by its name or id.
   * @param {string} name
   * @returns {Promise<Group>}
   */
  async group(name) {
    return new Group(this.#groups, await this.#groups.find(name));
  }

  /**
   * Lists the groups of this node.
   * @returns {Promise<Group[]>}
   */
  async groups() {
    return (await this.#groups.list()).map((report) => new Group(this.#groups, report));
  }

  /**
   * Opens a byte stream to a port that a member exposes. A failure destroys it with an `OverlaneError`, and is never its end.
   * `end()` says that the data is complete, and `destroy()` does not.
   * @param {string} peer
   * @param {number} port
   * @param {Abortable} [options] The signal cancels only the opening.
   * @returns {Promise<import("./records.js").Duplex>}
   */
  async openStream(peer, port, { signal, ...unknown } = {}) {
    refuseUnknown("openStream", unknown);
    const stream = new MemberStream(await this.#api.upgrade("/v1/connect", STREAM_PROTOCOL, { query: { peer, port }, signal }));
    this.#streams.add(stream);
    return stream.once("close", () => this.#streams.delete(stream));
  }

  /**
   * Lets these members reach a TCP port on loopback, or the `IP:PORT` of `target`, until `unexpose`.
   * @param {number} port
   * @param {{ to?: string[], tags?: string[], admins?: boolean, target?: string }} audience
   * @returns {Promise<void>}
   */
  async expose(port, { to, tags, admins, target, ...unknown } = {}) {
    refuseUnknown("expose", unknown);
    await this.#api.call("POST", "/v1/expose", { json: { port, to, tags, admins, target } });
  }

  /**
   * Closes a port and ends its streams. Resolves to whether it was exposed.
   * @param {number} port
   * @returns {Promise<boolean>}
   */
  async unexpose(port) {
    return (await this.#api.call("POST", "/v1/unexpose", { json: { port } })).changed;
  }

  /**
   * Offers a file or folder until `revoke`. The node serves it from this path, or from a copy if it must.
   * With `copy` it always serves a snapshot, so later edits do not affect the ticket.
   * @param {string | URL} path
   * @param {{ copy?: boolean }} [options]
   * @returns {Promise<Share>}
   */
  async share(path, { copy = false, ...unknown } = {}) {
    refuseUnknown("share", unknown);
    const json = { path: absolute(path) };
    // Hashing takes as long as the content needs.
    const inPlace = () => this.#api.call("POST", "/v1/share", { json, limitMs: Infinity }).catch((error) => {
      // A daemon in a sandbox, or of another user, gets a copy from the program instead.
      const isHidden = hasCode(error, "api/private_path", "share/unreadable") && existsSync(json.path);
      return isHidden && this.#home ? this.#transfer(["share", json.path]) : Promise.reject(error);
    });
    const report = await (copy ? this.#transfer(["share", "--copy", json.path]) : inPlace());
    const { number, ticket, name, size, hash, skipped = 0 } = report;
    return { number, ticket, name, size, hash, skipped };
  }

  /**
   * Lists the files and folders that this node has shared.
   * @returns {Promise<ShareStatus[]>}
   */
  async shares() {
    const { references } = await this.#api.call("GET", "/v1/refs");
    return references.filter((/** @type {any} */ report) => report.kind === "shared").map(reports.shareStatus);
  }

  /**
   * Ends a share. Anyone who uses its ticket from now on gets an error with this reason.
   * @param {Share | ShareStatus | number} share
   * @param {string} [reason]
   */
  async revoke(share, reason = "no longer shared") {
    const number = typeof share === "object" ? share.number : share;
    await this.#api.call("POST", "/v1/refs/revoke", { json: { number, reason } });
  }

  /**
   * Downloads a shared file or folder to `path`, or under its own name to the working directory. It never overwrites.
   * Once begun, it pauses while the owner is offline. With `wait` it also waits to begin.
   * A repeat resumes an interrupted download.
   * @param {string} ticket
   * @param {{ path?: string | URL, wait?: boolean } & Abortable} [options]
   * @returns {Promise<Fetched>}
   */
  async fetch(ticket, options = {}) {
    if (typeof options === "string" || options instanceof URL) throw new TypeError("pass the target as { path }");
    const { path, wait, signal, ...unknown } = options;
    refuseUnknown("fetch", unknown);
    const slash = typeof path === "string" && path.endsWith("/") ? "/" : "";
    const target = path === undefined ? [] : [`--output=${absolute(path)}${slash}`], directory = process.cwd();
    // The program resumes a download, checks its hash and unpacks a folder safely.
    const report = await this.#transfer(["fetch", ...target, "-", ...(wait ? ["--wait"] : [])], { input: ticket, signal });
    const { name, size, hash, from: owner } = report;
    return { path: resolve(directory, report.path), name, size, hash, owner };
  }

  /**
   * Runs a command that `close` ends.
   * @param {string[]} command
   * @param {{ input?: string, signal?: AbortSignal }} [options]
   */
  async #transfer(command, { input, signal } = {}) {
    signal?.throwIfAborted();
    const transfer = new AbortController(), abort = () => transfer.abort(signal?.reason);
    signal?.addEventListener("abort", abort);
    this.#transfers.add(transfer);
    try {
      return await this.#command(command, { input, signal: transfer.signal });
    } finally {
      this.#transfers.delete(transfer);
      signal?.removeEventListener("abort", abort);
    }
  }

  /**
   * Resolves to the report of `GET /v1/status`.
   * @returns {Promise<Record<string, any>>}
   */
  status() {
    return this.#api.call("GET", "/v1/status");
  }

  /**
   * Returns how much the outbox and the receive queue hold.
   * @returns {Promise<Usage>}
   */
  async usage() {
    const { outbox, queue } = (await this.status()).delivery;
    return { outbox: { messages: outbox.messages, bytes: outbox.bytes }, queue: { messages: queue.messages, bytes: queue.bytes } };
  }

  /**
   * Lets running handlers finish, completes pending sends and posts, and ends the consumers and downloads. A daemon that
   * a client started stops too, unless another client keeps it running. It first waits until the data of each ended stream
   * has arrived, and rejects if that fails.
   * @returns {Promise<void>}
   */
  close() {
    const workers = [...this.#workers];
    this.#closing ??= (async () => {
      await Promise.allSettled(workers.flatMap((worker) => [worker.stop(), worker.done]));
      await this.#bridge.close();
      await this.#bodies.drained();
      await Promise.all([this.#sends.settled, this.#groups.settled(), this.#live.close(), ...[...this.#consumers].map((it) => it.close())]);
      for (const transfer of this.#transfers) transfer.abort(new OverlaneError("node/closed", "usage", "this client is closed"));
      for (const stream of this.#streams) {
        if (!stream.writableEnded) stream.destroy(new OverlaneError("node/closed", "usage", "this client is closed"));
      }
      const uploads = await Promise.allSettled([...this.#streams].map((stream) => stream._settle()));
      await this.#session.close();
      this.#resolveClosed(undefined);
      for (const upload of uploads) if (upload.status === "rejected") throw upload.reason;
    })();
    // Closing waits for the handlers, so they must not wait for it.
    return workers.some((worker) => worker.isCaller) ? Promise.resolve() : this.#closing;
  }
}
