import { setTimeout as sleep } from "node:timers/promises";
import { BodyReader, decodeText } from "../bodies.js";
import { OverlaneError } from "../errors.js";
import { duration, isGone } from "./api.js";
import { Consumer } from "./consumer.js";
import * as reports from "./reports.js";

/** @import { Abortable, Body, CodedError, ReceiveOptions, Reply, RequestOptions, Selection, SendOptions, SendStatus, Usage } from "../records.js" */
/** @import { Api, Call } from "./api.js" */
/** @import { Home } from "./home.js" */
/** @import { BatchMessage, Contact, InviteOptions, Message, MessageInfo } from "./records.js" */

const PREFETCH_DEFAULT = 64;
const RECONNECT_MS = 200;

/** @param {string} message */
const badRequest = (message) => new OverlaneError("api/bad_request", "usage", message);

/** @param {string} id */
function outboxPath(id) {
  // An empty or dotted segment would name another route, such as the one that cancels everything.
  if (/^\.*$/.test(id)) throw new OverlaneError("delivery/bad_id", "usage", `"${id}" is not a message id`);
  return `/v1/outbox/${encodeURIComponent(id)}`;
}

/** A client of a local daemon, with the methods of a tab's node. A peer argument is a contact's name, a DID or `self`. */
export class OverlaneNode {
  #api;
  #home;
  #bodies = new BodyReader();
  /** @type {Promise<unknown>} Settles when every earlier send has. */
  #sends = Promise.resolve();
  /** @type {Set<Consumer>} */
  #consumers = new Set();
  /** @type {Map<string, Consumer>} The consumers that hold the messages of `receive`, by message id. */
  #holders = new Map();
  /** @type {Promise<void> | undefined} */
  #closing;
  /** @type {OverlaneError | undefined} */
  #failure;
  /** @type {(failure: CodedError | undefined) => void} */
  #resolveClosed = () => {};

  /**
   * @param {Api} api
   * @param {Home | undefined} home
   * @param {{ did: string, did_key: string, network: number }} identity
   */
  constructor(api, home, identity) {
    this.#api = api;
    this.#home = home;
    /** @readonly This node's address. It is empty with an application's token, which cannot read it. */
    this.did = identity.did;
    /** @readonly The address with its public key. */
    this.didKey = identity.did_key;
    /** @readonly */
    this.network = identity.network;
    /** @readonly Whether `open` created the identity. */
    this.created = home?.created ?? false;
    /**
     * Resolves to undefined after `close`, or to an error if the daemon that `open` started has exited.
     * @readonly
     * @type {Promise<CodedError | undefined>}
     */
    this.closed = new Promise((resolve) => (this.#resolveClosed = resolve));
    void home?.exited?.then(() => {
      if (this.#closing) return;
      this.#failure = new OverlaneError("api/not_running", "unreachable", `the daemon on ${home.path} has exited`);
      this.#resolveClosed(this.#failure);
    });
  }

  /**
   * Resolves to a ticket for `join`. In a private overlay it is a secret.
   * @param {InviteOptions} [options]
   * @returns {Promise<string>}
   */
  async invite({ name, tags = [], urls = [], uses, expiresMs } = {}) {
    const options = [...urls.map((url) => ["url", url]), ...tags.map((tag) => ["tag", tag]), ["uses", uses], ["expires", duration(expiresMs)]];
    const flags = options.flatMap(([flag, value]) => (value === undefined ? [] : `--${flag}=${value}`));
    return (await this.#command(["invite", ...flags, "--", ...(name === undefined ? [] : [name])])).ticket;
  }

  /**
   * Links to a ticket's node and resolves to its DID. The peer is saved and redialled even if this rejects.
   * With the ticket of a saved peer, it also resolves while that peer is offline.
   * @param {string} ticket
   * @param {Abortable} [options]
   * @returns {Promise<string>}
   */
  async join(ticket, { signal } = {}) {
    const { did, changed, failure } = await this.#command(["join", "-"], { input: ticket, signal });
    if (failure && (changed || failure.error !== "link/unreachable")) throw new OverlaneError(failure.error, "unreachable", failure.message);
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

  /** @returns {Promise<Contact[]>} */
  async contacts() {
    return (await this.#api.call("GET", "/v1/contacts")).contacts.map(reports.contact);
  }

  /**
   * Names an account. If `peer` is a ticket of an open network, the node also dials it.
   * @param {string} name
   * @param {string} peer
   */
  async addContact(name, peer) {
    return reports.contact((await this.#api.call("POST", "/v1/contacts", { json: { name, peer } })).contact);
  }

  /** @param {string} peer */
  async removeContact(peer) {
    await this.#api.call("DELETE", "/v1/contacts", { json: { peer } });
  }

  /**
   * Posts after every earlier send has its response, since separate connections could overtake each other.
   * @param {string} path
   * @param {Body[]} bodies
   * @param {(bodies: (string | Uint8Array)[]) => Call} describe Must copy the bytes, which the caller may reuse.
   */
  #postInOrder(path, bodies, describe) {
    return this.#bodies.submit(bodies, (bodies) => {
      const call = describe(bodies);
      const sent = this.#sends.then(() => this.#api.call("POST", path, call));
      this.#sends = sent.catch(() => {});
      return sent;
    });
  }

  /**
   * Resolves when the message is durable in the outbox. Calls keep their order without being awaited.
   * Each waits for its own commit, so use `sendBatch` for throughput.
   * @param {string} to
   * @param {Body} body
   * @param {SendOptions} [options]
   */
  async send(to, body, { key, namespace, fileName, ttlMs, receipt, headers } = {}) {
    fileName ??= body instanceof File ? body.name : undefined;
    const query = { to, namespace, file_name: fileName, ttl: duration(ttlMs), alone: receipt };
    return reports.sendStatus(await this.#postInOrder("/v1/messages", [body], ([body]) => ({ query, key, headers, body: Buffer.from(body) })));
  }

  /**
   * Like `send`, to `all` other members of the private overlay or to the contacts with `tag`, under one id.
   * @param {{ all: true } | { tag: string }} to
   * @param {Body} body
   * @param {Omit<SendOptions, "receipt">} [options]
   */
  async sendMany(to, body, { key, namespace, fileName, ttlMs, headers } = {}) {
    fileName ??= body instanceof File ? body.name : undefined;
    const query = { ...to, namespace, file_name: fileName, ttl: duration(ttlMs) };
    return reports.sendStatus(await this.#postInOrder("/v1/messages/many", [body], ([body]) => ({ query, key, headers, body: Buffer.from(body) })));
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
    const options = messages.map(({ key, namespace, headers }) => ({ key, namespace, headers }));
    const encode = (/** @type {string | Uint8Array} */ it) => (typeof it === "string" ? { text: it } : { hex: Buffer.from(it).toString("hex") });
    const { ids } = await this.#postInOrder("/v1/messages/batch", messages.map(({ body }) => body), (bodies) => (
      { query: { to, ttl: duration(ttlMs) }, json: { messages: bodies.map((body, n) => ({ ...options[n], ...encode(body) })) } }
    ));
    return ids.map((/** @type {string} */ id) => ({ id }));
  }

  /**
   * Sends a request and resolves to its reply. Rejects with `request/offline`, `request/no_consumer` or `request/timed_out`.
   * @param {string} to
   * @param {Body} body
   * @param {RequestOptions} [options]
   * @returns {Promise<Reply>}
   */
  async request(to, body, { namespace, headers, timeoutMs, signal } = {}) {
    const reply = await this.#bodies.submit([body], async ([body]) => {
      const call = { query: { to, namespace, timeout: duration(timeoutMs) }, body: Buffer.from(body), headers, signal };
      await this.#sends;
      return this.#api.call("POST", "/v1/request", call);
    });
    const bytes = reports.body(reply);
    return { id: reply.id, body: bytes, ...(reply.headers && { headers: reply.headers }), text: () => decodeText(bytes) };
  }

  /** @param {string} id */
  async sendStatus(id) {
    return reports.sendStatus(await this.#api.call("GET", outboxPath(id)));
  }

  /**
   * Waits until a sent message is delivered, rejected, cancelled or expired, also across restarts of the daemon.
   * @param {string} id
   * @param {Abortable} [options]
   */
  async outcome(id, { signal } = {}) {
    for (;;) {
      const status = reports.sendStatus(await this.#persist(() => this.#api.call("GET", outboxPath(id), { query: { wait: "1h" }, signal }), signal));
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
  retryAll(to, { unconfirmed } = {}) {
    return this.#api.call("POST", "/v1/outbox/retry", { query: { to, unconfirmed } });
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
   * Repeats an operation while the daemon is down, unless `open` started it: nothing restarts that one.
   * @template T
   * @param {() => Promise<T>} operation
   * @param {AbortSignal} [signal]
   * @returns {Promise<T>}
   */
  async #persist(operation, signal) {
    for (;;) {
      signal?.throwIfAborted();
      try {
        return await operation();
      } catch (error) {
        if (!isGone(error) || this.#closing) throw error;
        if (this.#failure) throw this.#failure;
      }
      await sleep(RECONNECT_MS);
    }
  }

  /**
   * Waits for a message from a consumer, which it opens if there is none or the daemon has restarted.
   * @param {Consumer | undefined} consumer
   * @param {ReceiveOptions} options
   * @param {{ max: number, max_unacked?: number }} limits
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
  async receive(options = {}) {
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
   * the queue when the loop ends. `prefetch` bounds how many are unacknowledged at once.
   * @param {ReceiveOptions & { prefetch?: number | undefined }} [options]
   * @returns {AsyncGenerator<Message, void, void>}
   */
  async *messages(options = {}) {
    // A timed lease must not run while its message waits here.
    const limits = { max: options.prefetch ?? (options.leaseMs === undefined ? PREFETCH_DEFAULT : 1), max_unacked: options.prefetch };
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
    const { id, lease } = received, message = reports.message(received);
    const settle = async (/** @type {string} */ path, /** @type {Call} */ call) => {
      await this.#persist(() => this.#api.call("POST", path, call));
      await this.#releaseHolder(id);
    };
    return {
      ...message,
      lease,
      text: () => decodeText(message.body),
      ack: () => settle("/v1/ack", { body: id }),
      reply: (body, { headers } = {}) => (
        this.#bodies.submit([body], ([body]) => settle("/v1/reply", { query: { id: lease }, body: Buffer.from(body), headers }))
      ),
      nack: async ({ delayMs, reason } = {}) => {
        const failed = settle("/v1/nack", { json: { ids: [lease], delay: duration(delayMs), reason } });
        await Promise.all([failed, ordered?.giveBack(failed)]);
      },
      extend: async (leaseMs) => (await this.#api.call("POST", "/v1/extend", { query: { lease: duration(leaseMs) }, body: lease })).settled > 0,
    };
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
   * Completes pending sends and ends the consumers. Stops the daemon if `open` started it.
   * @returns {Promise<void>}
   */
  close() {
    return (this.#closing ??= (async () => {
      await this.#bodies.drained();
      await Promise.all([this.#sends, ...[...this.#consumers].map((it) => it.close())]);
      this.#api.close();
      await this.#home?.close();
      this.#resolveClosed(undefined);
    })());
  }
}
