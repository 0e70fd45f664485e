import { BodyReader, decodeText } from "./bodies.js";
import { Consumer, TabWorker } from "./consumer.js";
import { Download } from "./download.js";
import { call, callUnlessClosed, closedError, convert, OverlaneError } from "./errors.js";
import { Group } from "./group.js";
import { liveOf } from "./live-tab.js";
import { refuseUnknown } from "./options.js";
import { joinStart } from "./posts.js";
import { retryParked } from "./worker.js";
import { requireTable, Table } from "./table.js";

/** @import { WebNode } from "./bindings.js" */
/** @import { Events } from "./events.js" */
/** @import { Abortable, Body, CodedError, Message, ReceiveOptions, Reply, RequestOptions, Selection, SendOptions } from "./records.js" */
/** @import { ConsumeOptions, Handler, JoinGroupOptions, Live } from "./records.js" */

/** After these events the network may have changed, or timers may have been suspended. */
const WAKE_EVENTS = ["online", "pageshow", "resume", "visibilitychange"];

/** The consumer of `receive`. Each iterator has its own, with a higher number. */
const SINGLE_CONSUMER = 1;

const REQUEST_TIMEOUT_MS = 5000;

const SEND_OPTIONS = ["body", "key", "namespace", "fileName", "ttlMs", "receipt", "headers"];

/** Only a daemon lists its consumers by name, but code that both run may give one. */
const CONSUMER_NAME = ["name"];

/** A peer that runs in this tab. `open` returns one. A peer argument is a DID, a `did:key` or a peer ID. */
export class OverlaneNode {
  #node;
  #events;
  #bodies = new BodyReader();
  #lastConsumer = SINGLE_CONSUMER;
  /** @type {Set<TabWorker>} */
  #workers = new Set();
  /** @type {Promise<void> | undefined} */
  #closing;

  /**
   * @param {WebNode} node
   * @param {Events} events
   */
  constructor(node, events) {
    this.#node = node;
    this.#events = events;
    /** @readonly This node's address. */
    this.did = node.did;
    /** @readonly The address with its public key, which `overlane group invite` takes. */
    this.didKey = node.didKey;
    /** @readonly */
    this.network = node.network;
    /** @readonly Whether `open` created the identity: on first use, or after the site's data was cleared. */
    this.created = node.created;

    const wake = () => node.wake();
    for (const type of WAKE_EVENTS) globalThis.addEventListener(type, wake, true);
    /**
     * Resolves when the node has stopped: to the failure that stopped it, or to undefined after `close`.
     * @readonly
     * @type {Promise<CodedError | undefined>}
     */
    this.closed = new Promise((resolve) => {
      events.listen((event) => {
        if (event.type !== "closed") return;
        for (const type of WAKE_EVENTS) globalThis.removeEventListener(type, wake, true);
        resolve(event.error);
      });
    });
  }

  /**
   * Links to a daemon and resolves to its DID, in a team once it has the members' names.
   * The node saves the peer and redials it, also after a reload.
   * For a saved peer, it resolves within two seconds unless that peer refuses this node. A new peer that is full is saved, although this rejects.
   * @param {string} ticket The output of `overlane invite`, or the daemon's URL.
   * @param {Abortable} [options]
   */
  async join(ticket, { signal, ...unknown } = {}) {
    refuseUnknown("join", unknown);
    return (await call(() => this.#node.join(ticket, signal))).did;
  }

  /**
   * Forgets a saved peer and closes its link. Resolves to false if the peer was not saved.
   * @param {string} url As listed in `status().peers`.
   */
  leave(url) {
    return call(() => this.#node.leave(url));
  }

  /**
   * Opens a direct link to a peer, such as another tab. Sending does not need one.
   * @param {string} peer
   * @param {Abortable} [options]
   */
  connect(peer, { signal, ...unknown } = {}) {
    refuseUnknown("connect", unknown);
    return call(() => this.#node.connect(peer, signal));
  }

  /**
   * Resolves when the message is durable in the outbox. The node retransmits it until it is delivered or expires.
   * Calls keep their order without being awaited, and concurrent calls share a commit.
   * @param {string} to
   * @param {Body} body
   * @param {SendOptions} [options]
   */
  async send(to, body, options) {
    const [status] = await this.#send("send", to, [{ ...options, body }]);
    return status;
  }

  /**
   * Queues all of the messages or none.
   * @param {string} to
   * @param {({ body: Body } & SendOptions)[]} messages
   */
  sendBatch(to, messages) {
    return this.#send("sendBatch", to, messages);
  }

  /**
   * @param {string} method
   * @param {string} to
   * @param {({ body: Body } & SendOptions)[]} messages
   */
  #send(method, to, messages) {
    return call(() => {
      for (const message of messages) refuseUnknown(method, message, SEND_OPTIONS);
      const options = messages.map(({ body, key, namespace, fileName, ttlMs, receipt, headers }) => (
        { key, namespace, ttlMs, headers, alone: receipt, fileName: fileName ?? (body instanceof File ? body.name : undefined) }
      ));
      return this.#bodies.submit(
        messages.map(({ body }) => body),
        (bodies) => this.#node.send(this.#peer(to), bodies.map((body, n) => ({ ...options[n], body }))),
      );
    });
  }

  /**
   * Sends a request and resolves to its reply. Rejects with `request/failed`, `request/offline`, `request/no_consumer` or `request/timed_out`.
   * @param {string} to
   * @param {Body} body
   * @param {RequestOptions} [options]
   * @returns {Promise<Reply>}
   */
  async request(to, body, { key, namespace, headers, timeoutMs = REQUEST_TIMEOUT_MS, signal, ...unknown } = {}) {
    refuseUnknown("request", unknown);
    const options = { key, namespace, headers, ttlMs: timeoutMs };
    const reply = await call(() => this.#bodies.submit([body], ([body]) => this.#node.ask(this.#peer(to), { ...options, body }, signal)));
    return { ...reply, text: () => decodeText(reply.body) };
  }

  /**
   * Returns the live messages of a namespace, which are never stored or sent again. They suit values that the next one replaces.
   * @param {string} namespace
   * @returns {Live}
   */
  live(namespace) {
    return liveOf(this.#node, namespace);
  }

  /** @param {string} to A peer, or `self`. */
  #peer(to) {
    return to === "self" ? this.did : to;
  }

  /**
   * Returns the current state of a sent message.
   * @param {string} id
   */
  sendStatus(id) {
    return call(() => this.#node.sendStatus(id, "now"));
  }

  /**
   * Waits until a sent message is delivered, rejected, cancelled or expired. Aborting does not cancel the message.
   * @param {string} id
   * @param {Abortable} [options]
   */
  outcome(id, { signal, ...unknown } = {}) {
    refuseUnknown("outcome", unknown);
    return call(() => this.#node.sendStatus(id, "final", signal));
  }

  /**
   * Waits for the destination's signed receipt, which `overlane receipt verify` checks.
   * @param {string} id A message that was sent with `receipt: true`.
   * @param {Abortable} [options]
   */
  receipt(id, { signal, ...unknown } = {}) {
    refuseUnknown("receipt", unknown);
    return call(() => this.#node.receipt(id, signal));
  }

  /**
   * Stops retransmitting a message. If it had been transmitted, its state is `cancelled_unconfirmed`.
   * @param {string} id
   */
  cancel(id) {
    return call(() => this.#node.cancel(id));
  }

  /**
   * Cancels every pending message to a destination. `unconfirmed` counts those that may still arrive.
   * @param {string} to
   */
  cancelAll(to) {
    return call(() => this.#node.cancelAll(to));
  }

  /**
   * Sends the body of an expired message as a new message. If it was `expired_unconfirmed`, both may arrive.
   * @param {string} id
   */
  resend(id) {
    return call(() => this.#node.retry(id));
  }

  /**
   * Retries the expired messages to a destination, in order. Those that may have arrived need `unconfirmed`.
   * @param {string} to
   * @param {{ unconfirmed?: boolean }} [options]
   */
  retryAll(to, options = {}) {
    refuseUnknown("retryAll", options, ["unconfirmed"]);
    return call(() => this.#node.retryAll(to, options));
  }

  /**
   * Deletes the kept body of an expired or unconfirmed message. `messages` counts the deleted bodies.
   * @param {string} id
   */
  discard(id) {
    return call(() => this.#node.discard(id));
  }

  /**
   * Deletes all kept bodies for a destination. Pending messages stay.
   * @param {string} to
   */
  discardAll(to) {
    return call(() => this.#node.discardAll(to));
  }

  /**
   * Lists pending messages or, with `failed`, those that ended undelivered. `after` takes the last id of a page.
   * @param {{ to?: string, failed?: boolean, after?: string, limit?: number }} [options]
   */
  outbox(options = {}) {
    refuseUnknown("outbox", options, ["to", "failed", "after", "limit"]);
    return call(() => this.#node.outbox(options));
  }

  /**
   * Waits for one message. It returns to the queue if the node is closed before its `ack`.
   * @param {ReceiveOptions} [options]
   * @returns {Promise<Message>}
   */
  async receive({ from, namespace, unordered, leaseMs, signal, ...unknown } = {}) {
    refuseUnknown("receive", unknown, CONSUMER_NAME);
    const consumer = this.#consumer({ consumer: SINGLE_CONSUMER, from, namespace, unordered, leaseMs });
    try {
      return consumer.message(await consumer.next(1, signal));
    } finally {
      void consumer.giveBack();
    }
  }

  /** @param {ConstructorParameters<typeof Consumer>[1]} request */
  #consumer(request) {
    return new Consumer({ node: this.#node, events: this.#events, bodies: this.#bodies }, request);
  }

  /**
   * Yields messages until the node is closed. Unacknowledged messages return to the queue when the loop ends.
   * `prefetch` bounds how many are unacknowledged at once.
   * @param {ReceiveOptions & { prefetch?: number | undefined }} [options]
   * @returns {AsyncGenerator<Message, void, void>}
   */
  async *messages({ from, namespace, unordered, leaseMs, prefetch, signal, ...unknown } = {}) {
    refuseUnknown("messages", unknown, CONSUMER_NAME);
    const consumer = this.#consumer({ consumer: ++this.#lastConsumer, from, namespace, unordered, leaseMs, prefetch });
    // A timed lease must not run while its message waits here.
    const limit = prefetch ?? (leaseMs === undefined ? undefined : 1);
    try {
      for (;;) {
        if (signal instanceof AbortSignal && !this.#events.ended) signal.throwIfAborted();
        const received = await callUnlessClosed(() => consumer.next(limit, signal));
        if (!received) return;
        yield consumer.message(received);
      }
    } finally {
      // An application aborts its loops when the user navigates, which says nothing about their messages.
      await consumer.close(!signal?.aborted);
    }
  }

  /**
   * Calls `handler` with each message. A return acknowledges the message, unless the handler has settled it. An exception
   * is logged, and the message is retried with backoff until it succeeds.
   * @param {Handler} handler
   * @param {ConsumeOptions} [options]
   * @returns {Promise<import("./records.js").Consumer>}
   */
  async consume(handler, { from, namespace, unordered, signal, concurrency, timeLimitMs, prefetch, count, idleTimeoutMs, ...unknown } = {}) {
    refuseUnknown("consume", unknown, CONSUMER_NAME);
    if (this.#closing) throw closedError();
    const consumer = this.#consumer({ consumer: ++this.#lastConsumer, from, namespace, unordered });
    return new TabWorker(consumer, handler, { signal, concurrency, timeLimitMs, prefetch, count, idleTimeoutMs }).start(this.#workers);
  }

  /**
   * Waits until the node has the current names and has read its inbox. Only then does an empty queue mean that nothing waits.
   * Resolves to `false` if no server is answering. An `idleTimeoutMs` waits for this by itself.
   * @returns {Promise<boolean>}
   */
  ready() {
    return call(() => this.#node.ready());
  }

  /**
   * Deletes messages from the receive queue, whether parked or not. Unknown ids are ignored.
   * @param {string[]} ids
   */
  async ack(ids) {
    await call(() => this.#node.settle(ids, "ack"));
  }

  /**
   * Lists waiting or parked messages. With `bodies`, it lists at most 136, and those of up to 30 KiB have their `body`.
   * @param {Selection & { parked?: boolean, limit?: number, bodies?: boolean }} [options]
   */
  queue(options = {}) {
    refuseUnknown("queue", options, ["from", "namespace", "parked", "limit", "bodies"]);
    return call(() => this.#node.listQueue(options));
  }

  /**
   * Reads a received message with its whole body, without leasing it. `undefined` if it is not in the queue.
   * @param {string} id
   */
  async inspect(id) {
    return (await call(() => this.#node.inspect(id))).at(0);
  }

  /**
   * Returns parked messages to the receive queue, or ends their wait for a retry.
   * @param {string[]} ids
   */
  async retry(ids) {
    await call(() => this.#node.settle(ids, "retry"));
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
   * Joins a group whose owner has invited this node's `didKey`. A repeat needs no network, and changes nothing.
   * @param {string} ticket The output of `overlane group invite`, or in a private overlay the group's name.
   * @param {JoinGroupOptions} [options]
   */
  async joinGroup(ticket, { name, owner, from, last, publishOnly, signal, ...unknown } = {}) {
    refuseUnknown("joinGroup", unknown);
    const options = { name, owner, ...joinStart({ from, last, publishOnly }) };
    return new Group(this.#node, this.#bodies, await call(() => this.#node.joinGroup(ticket, options, signal)));
  }

  /**
   * Finds a group of this node by its name or id.
   * @param {string} name
   */
  async group(name) {
    const groups = await this.groups(), fold = (/** @type {string} */ text) => String(text).trim().normalize("NFC").toLowerCase();
    const alike = groups.filter((group) => fold(group.name) === fold(name));
    const group = groups.find((group) => group.name === name || group.id === name) ?? (alike.length === 1 && alike[0]);
    if (group) return group;
    throw new OverlaneError("api/no_such_group", "usage", `this node has no group "${name}"; join it first`);
  }

  /**
   * Finds a table of this node by its name or id. `joinGroup` joins one.
   * @param {string} name
   * @returns {Promise<Table<Group>>}
   */
  async table(name) {
    const group = await this.group(name), node = this.#node;
    requireTable(await group.info());
    return new Table({
      write: (keys, values = []) => call(() => this.#bodies.submit(values, (values) => (
        node.writeTable(group.id, keys.map((key, index) => ({ key, value: values[index] })))
      ))),
      get: (key) => call(() => node.getKey(group.id, key)),
      list: (prefix, after) => call(() => node.listKeys(group.id, { prefix, after })),
      changes: (prefix, cursor, signal) => call(() => node.watchKeys(group.id, { prefix, cursor }, signal)),
    }, group);
  }

  /** Returns the groups that this node has joined. */
  async groups() {
    return (await call(() => this.#node.groups())).map((info) => new Group(this.#node, this.#bodies, info));
  }

  /**
   * Starts to fetch a shared file. The signal also covers reading it.
   * @param {string} ticket The output of `overlane share`.
   * @param {Abortable} [options]
   */
  async fetch(ticket, { signal, ...unknown } = {}) {
    refuseUnknown("fetch", unknown);
    return new Download(await call(() => this.#node.fetch(ticket, signal)), signal);
  }

  /**
   * Resolves to a file for `importIdentity`, with the key, the network, the membership and the saved peers, but no messages or groups.
   * Deriving the encryption key blocks this thread for about a second.
   * @param {string} passphrase At least 8 bytes.
   */
  exportIdentity(passphrase) {
    return call(() => this.#node.exportIdentity(passphrase));
  }

  /** Lists the names that the overlay's owner has published. */
  names() {
    return call(() => this.#node.names());
  }

  /**
   * Accepts that a published name has moved to another account.
   * @param {string} name
   */
  acceptName(name) {
    return call(() => this.#node.acceptName(name));
  }

  /** Returns the links, the saved peers, the counts of live messages and any failure. */
  status() {
    const status = this.#node.status();
    for (const part of [status, ...status.peers]) part.error &&= convert(part.error);
    return status;
  }

  /** Returns how much the outbox and the receive queue hold. */
  usage() {
    return call(() => this.#node.stats());
  }

  /**
   * Yields events from now on. The last one is `closed`.
   * @param {Abortable} [options]
   */
  events({ signal, ...unknown } = {}) {
    refuseUnknown("events", unknown);
    return this.#events.subscribe(signal);
  }

  /**
   * Lets running handlers finish, hands pending messages and posts to a peer that is answering, closes the links and
   * lets another tab open the node. It waits
   * for a handler at most a second, and `closed` then tells of the end. A shared node goes on in the other tabs.
   * Afterwards, `status().left` counts the messages and posts that no other node has confirmed. A count is `null` if it is unknown.
   */
  async close() {
    const workers = [...this.#workers], stopped = workers.map((worker) => worker.stop());
    this.#closing ??= (async () => {
      if (workers.length > 0) await Promise.allSettled(workers.map((worker) => worker.done));
      await this.#bodies.drained();
      await callUnlessClosed(() => this.#node.close());
    })();
    await Promise.allSettled(stopped);
    if (!workers.some((worker) => worker.isBusy)) await this.#closing;
  }
}
