// Groups and their subscriptions.
import { BodyReader } from "../bodies.js";
import { OverlaneError } from "../errors.js";
import { refuseUnknown } from "../options.js";
import { GroupBase } from "../posts.js";
import { present } from "./reports.js";

/** @import { GroupSource, Reading, StoredPost } from "../posts.js" */
/** @import { Body, ConsumeOptions, Consumer } from "../records.js" */
/** @import { StoredEntry, TableSource } from "../table.js" */
/** @import { Api } from "./api.js" */
/** @import { LiveMessages } from "./live.js" */
/** @import { GroupInfo, GroupInviteOptions, Handler, Invitation, PostOptions, Retention, RetentionOptions, SubscriptionStatus } from "./records.js" */

const POST_WAIT_DEFAULT_MS = 30_000;
/** In hexadecimal, this much fits into a request to the daemon. */
const POSTS_MAX_BYTES = 120 << 10;

/** The longest that the daemon waits for a post. */
const READ_WAIT_MS = 1000;

/** @param {string | null} hex */
const bodyOf = (hex) => (hex == null ? undefined : new Uint8Array(Buffer.from(hex, "hex")));

/**
 * @param {any} report
 * @returns {StoredPost}
 */
const storedPost = ({ seq, id, author, author_published_name: name, written_ms: writtenMs, body: hex }) => (
  present({ seq, id, author, authorPublishedName: name, writtenMs, body: bodyOf(hex) })
);

/**
 * @param {any} report
 * @returns {StoredEntry}
 */
const storedEntry = ({ key, text, hex, author, author_name: authorName, written_ms: writtenMs, unsent = false }) => (
  present({ key, value: text === undefined ? bodyOf(hex) : new TextEncoder().encode(text), author, authorName, writtenMs, unsent })
);

/** What all handles of one client share. */
export class Groups {
  #bodies = new BodyReader();
  /** @type {Map<string, Promise<unknown>>} The latest post to each group. */
  #posting = new Map();

  /**
   * @param {Api} api
   * @param {(handler: Handler, options: ConsumeOptions) => Promise<Consumer>} consume
   * @param {(operation: () => Promise<any>, signal?: AbortSignal) => Promise<any>} persist Outlasts restarts of the daemon.
   * @param {LiveMessages} live
   */
  constructor(api, consume, persist, live) {
    this.live = live;
    this.api = api;
    this.consume = consume;
    this.persist = persist;
  }

  /**
   * @param {string} group
   * @returns {GroupSource}
   */
  source(group) {
    /** @type {(cursor: string | undefined, from: number, reading: Reading) => Promise<any>} */
    const read = async (cursor, from, { limit, wait, signal }) => {
      const call = { query: { cursor }, json: { group, from, most: limit }, waitMs: wait ? READ_WAIT_MS : undefined, signal };
      const attempt = () => this.api.call("POST", "/v1/groups/read", call);
      return wait ? this.persist(attempt, signal) : attempt();
    };
    return {
      page: async (from, reading) => {
        // Only a read with a cursor can wait.
        const { posts, current } = await read(reading.wait ? "new" : undefined, from, reading);
        return { posts: posts.map(storedPost), current };
      },
      stored: async (from, reading) => (await read(undefined, from, reading)).posts.map(storedPost),
      ready: async (from, reading) => (await read("new", from, reading)).posts.map(storedPost),
      progress: async (signal) => {
        const { owned, removed = false, courses } = await this.persist(() => this.find(group), signal);
        return { settled: owned || courses.some((/** @type {any} */ sync) => sync.settled_ms != null), removed };
      },
      after: async (cursor, reading) => {
        const page = await read(cursor, 0, reading);
        return { posts: page.posts.map(storedPost), cursor: page.cursor, missed: page.missed ?? 0, more: page.next != null, current: page.current };
      },
      live: (namespace) => this.live.ofGroup(group, namespace),
      presence: (signal) => this.live.presence(group, signal),
      who: (signal) => this.live.who(group, signal),
      unsent: async () => (await this.#allPages("unsent", group))
        .map(({ id, written_ms: writtenMs, body }) => present({ id, writtenMs, body: bodyOf(body) })),
      refused: async () => (await this.#allPages("refused", group))
        .map(({ id, code, refused_ms: refusedMs, body }) => present({ id, code, refusedMs, body: bodyOf(body) })),
      retry: async (posts) => (await this.api.call("POST", "/v1/groups/retry", { json: { group, posts } })).posts,
      discard: (posts) => this.api.call("POST", "/v1/groups/discard", { json: { group, posts } }),
    };
  }

  /**
   * @param {string} table
   * @returns {TableSource}
   */
  tableSource(table) {
    /** @type {(action: string, fields: object, options?: object) => Promise<any>} */
    const call = (action, fields, options) => this.api.call("POST", `/v1/tables/${action}`, { json: { table, ...fields }, ...options });
    return {
      write: (keys, values) => this.#bodies.submit(values ?? [], (bodies) => {
        const entries = bodies.map((body, index) => ({ key: keys[index], hex: Buffer.from(body).toString("hex") }));
        return this.#inTurn(table, () => (values ? call("put", { entries }) : call("delete", { keys })));
      }),
      get: async (key) => {
        const { entry, current } = await call("get", { key });
        return { entry: entry ? storedEntry(entry) : undefined, current };
      },
      list: async (prefix, after) => {
        const { entries, next, unreadable, current } = await call("list", { prefix, after });
        return { entries: entries.map(storedEntry), next: next ?? undefined, unreadable, current };
      },
      changes: async (prefix, cursor, signal) => {
        const page = await this.persist(() => call("watch", { prefix, cursor }, { waitMs: READ_WAIT_MS, signal }), signal);
        return { entries: page.entries.map(storedEntry), marker: page.marker ?? undefined, cursor: page.cursor };
      },
    };
  }

  /**
   * Makes one call to a group at a time, since separate connections could overtake each other.
   * @param {string} group
   * @param {() => Promise<any>} call
   */
  #inTurn(group, call) {
    const answered = Promise.resolve(this.#posting.get(group)).then(call);
    this.#posting.set(group, answered.then(() => {}, () => {}));
    return answered;
  }

  /**
   * @param {"unsent" | "refused"} list
   * @param {string} group
   * @returns {Promise<any[]>}
   */
  async #allPages(list, group) {
    const posts = [];
    /** @type {string | undefined} */
    let after;
    do {
      const page = await this.api.call("POST", `/v1/groups/${list}`, { json: { group, after } });
      for (const post of page.posts) posts.push(post);
      after = page.next ?? undefined;
    } while (after);
    return posts;
  }

  /** @returns {Promise<any[]>} */
  async list() {
    return (await this.api.call("GET", "/v1/groups")).groups;
  }

  /** @param {string} name */
  async find(name) {
    const [report] = (await this.api.call("GET", "/v1/groups", { query: { group: String(name) } })).groups;
    if (report) return report;
    throw new OverlaneError("api/no_such_group", "usage", `this node has no group "${name}"; create or join it first`);
  }

  /** @returns {Promise<any[]>} */
  async subscriptions() {
    return (await this.api.call("GET", "/v1/groups/subscriptions")).subscriptions;
  }

  /**
   * @param {string} group
   * @param {Body[]} bodies
   * @param {PostOptions} options
   * @returns {Promise<string[]>}
   */
  post(group, bodies, { key, waitMs = POST_WAIT_DEFAULT_MS }) {
    const deadline = performance.now() + waitMs;
    return this.#bodies.submit(bodies, async (bodies) => {
      const size = bodies.reduce((sum, body) => sum + Buffer.byteLength(body), 0);
      if (size > POSTS_MAX_BYTES) {
        const message = `${size} bytes are too many: a post takes 60 KiB and a batch 120 KiB; split them, or use share`;
        throw new OverlaneError("api/too_large", "rejected", message);
      }
      const json = { group, bodies: bodies.map((body) => Buffer.from(body).toString("hex")) };
      const posted = this.#inTurn(group, () => (
        this.api.call("POST", "/v1/groups/post", { json, key, waitMs: Math.max(0, deadline - performance.now()) })
      ));
      return (await posted).posts.map((/** @type {{ id: string }} */ post) => post.id);
    });
  }

  /** Resolves when every post so far has settled. */
  async settled() {
    await this.#bodies.drained();
    await Promise.all(this.#posting.values());
  }
}

/** An encrypted log that its members write and read. `createGroup`, `joinGroup` and `group` resolve to one. */
export class Group extends GroupBase {
  #groups;

  /**
   * @param {Groups} groups
   * @param {{ group: string, name: string }} report
   */
  constructor(groups, report) {
    super(groups.source(report.group));
    this.#groups = groups;
    /** @readonly The same on every node. */
    this.id = report.group;
    /** @readonly Its name on this node. */
    this.name = report.name;
  }

  /**
   * @param {string} action
   * @param {object} [fields]
   */
  #call(action, fields) {
    return this.#groups.api.call("POST", `/v1/groups/${action}`, { json: { group: this.id, ...fields } });
  }

  /**
   * Resolves to the current members, hosts and numbers of posts.
   * @returns {Promise<GroupInfo>}
   */
  async info() {
    const { name, kind, owner, writers, members, hosts, member, posts, waiting, no_room: noRoom } = await this.#groups.find(this.id);
    return { id: this.id, name, kind, owner, writers, members, hosts, member, posts, waiting, ...(noRoom && { noRoom }) };
  }

  /**
   * Adds an account to a group that this node owns, and resolves to a ticket for `joinGroup`. The ticket is no secret.
   * @param {string} peer
   * @param {GroupInviteOptions} [options]
   * @returns {Promise<string>}
   */
  async invite(peer, { history, host = false, member = true, writer, ...unknown } = {}) {
    refuseUnknown("invite", unknown);
    return (await this.#invite({ account: peer, member, host, writer }, history)).ticket;
  }

  /**
   * Like `invite`, for the contacts that have `tag` now.
   * @param {string} tag
   * @param {Pick<GroupInviteOptions, "history">} [options]
   * @returns {Promise<Invitation>}
   */
  async inviteTag(tag, { history, ...unknown } = {}) {
    refuseUnknown("inviteTag", unknown);
    return this.#inviteMany({ tag }, history);
  }

  /**
   * Like `invite`, for every present member of the private overlay. They can join by the group's name.
   * @param {Pick<GroupInviteOptions, "history">} [options]
   * @returns {Promise<Invitation>}
   */
  async inviteAll({ history, ...unknown } = {}) {
    refuseUnknown("inviteAll", unknown);
    return this.#inviteMany({ all: true }, history);
  }

  /**
   * @param {object} audience
   * @param {boolean | undefined} history
   * @returns {Promise<Invitation>}
   */
  async #inviteMany(audience, history) {
    const report = await this.#invite({ ...audience, member: true, host: false }, history);
    const { ticket, invited = [], already = [], left_out: leftOut = [], former } = report;
    const reasons = leftOut.map((/** @type {any} */ { account, message }) => [account, message]);
    return { ticket, invited, already, leftOut: Object.fromEntries(reasons), former };
  }

  /**
   * @param {object} fields
   * @param {boolean | undefined} history
   */
  #invite(fields, history) {
    return this.#call("invite", { ...fields, history });
  }

  /**
   * Removes an account and changes the group's key, so that it cannot read later posts.
   * If the group has other hosts, that holds once one of them has the removal. A stop hands it over or logs it.
   * @param {string} peer
   */
  async remove(peer) {
    await this.#call("remove", { account: peer });
  }

  /**
   * Resolves to the post's id when it is durable here. The node sends it when a host is reachable.
   * Calls keep their order without being awaited.
   * @param {Body} body
   * @param {PostOptions} [options]
   * @returns {Promise<string>}
   */
  async post(body, { key, waitMs, ...unknown } = {}) {
    refuseUnknown("post", unknown);
    return (await this.#groups.post(this.id, [body], { key, waitMs }))[0];
  }

  /**
   * Like `post`, for up to 1,024 posts and 120 KiB in one commit, all or none. `key` names the whole batch.
   * @param {Body[]} bodies
   * @param {PostOptions} [options]
   * @returns {Promise<string[]>}
   */
  async postBatch(bodies, { key, waitMs, ...unknown } = {}) {
    refuseUnknown("postBatch", unknown);
    if (!Array.isArray(bodies)) throw new TypeError("postBatch takes an array of bodies; use post for one");
    return this.#groups.post(this.id, bodies, { key, waitMs });
  }

  /**
   * Resolves to how much of the group this node keeps.
   * @returns {Promise<Retention>}
   */
  retention() {
    return this.setRetention({});
  }

  /**
   * Changes how much of the group this node keeps, and resolves to the limits in force.
   * @param {RetentionOptions} options
   * @returns {Promise<Retention>}
   */
  async setRetention({ keepMs, posts, maxBytes, keepLatest, reset, ...unknown }) {
    refuseUnknown("setRetention", unknown);
    // JSON has null for such a number, which the daemon takes for an omitted limit.
    if ([keepMs, posts, maxBytes].some((limit) => typeof limit === "number" && !Number.isFinite(limit))) {
      throw new RangeError("a limit must be finite; `reset: true` returns to the node's own limits");
    }
    const fields = { keep_ms: keepMs, keep_posts: posts, keep_max_bytes: maxBytes, keep_latest: keepLatest, reset };
    const report = await this.#call("retention", fields);
    const { keep_posts: keepPosts, keep_max_bytes: keepMaxBytes } = report;
    return { keepMs: report.keep_ms ?? Infinity, keepPosts, keepMaxBytes, keepLatest: report.keep_latest };
  }

  /**
   * Feeds the posts into the receive queue, in the namespace `name`, also while no program consumes them.
   * If the subscription exists, it keeps its position, so a program can call this at every start.
   * A `Date` is compared with the clocks of the authors, and "last" starts with each author's last post.
   * @param {string} name
   * @param {{ from?: "beginning" | "now" | "last" | Date }} [options]
   * @returns {Promise<Subscription>}
   */
  async subscribe(name, { from = "beginning", ...unknown } = {}) {
    refuseUnknown("subscribe", unknown);
    if (from instanceof Date && Number.isNaN(from.getTime())) throw new RangeError("`from` is an invalid date");
    const report = await this.#call("subscribe", { name, ...(from instanceof Date ? { since_ms: from.getTime() } : { from }) });
    return new Subscription(this.#groups, report.name);
  }

  /**
   * Lists this node's subscriptions to the group.
   * @returns {Promise<Subscription[]>}
   */
  async subscriptions() {
    const reports = (await this.#groups.subscriptions()).filter((report) => report.group === this.id);
    return reports.map((report) => new Subscription(this.#groups, report.name));
  }

  /** Leaves the group and deletes the local copy, including the posts that `info` counts as `waiting`. */
  async leave() {
    await this.#groups.settled();
    await this.#call("leave");
  }
}

/** A durable position in a group, which `subscribe` resolves to. Its consumers share its posts. */
export class Subscription {
  #groups;

  /**
   * @param {Groups} groups
   * @param {string} name
   */
  constructor(groups, name) {
    this.#groups = groups;
    /** @readonly The namespace of its posts in the receive queue. */
    this.name = name;
  }

  /**
   * The node's `consume` for this namespace. A message's `from` is the post's author. Its headers are `group`, `post`
   * and `written-ms`: the ids of the group and the post, and the author's time.
   * @param {Handler} handler
   * @param {Omit<ConsumeOptions, "namespace">} [options]
   * @returns {Promise<Consumer>}
   */
  consume(handler, options) {
    return this.#groups.consume(handler, { ...options, namespace: this.name });
  }

  /**
   * Resolves to its lag, and to what holds it up.
   * @returns {Promise<SubscriptionStatus>}
   */
  async status() {
    const report = (await this.#groups.subscriptions()).find((report) => report.name === this.name);
    if (!report) throw new OverlaneError("subscription/unknown", "usage", `the subscription "${this.name}" has been deleted`);
    const { name, lag, parked, acked, skipped, missed, problem } = report;
    return present({ name, lag, parked, acked, skipped, missed, problem });
  }

  /** Deletes the subscription and its queued posts. The group keeps them. */
  async unsubscribe() {
    await this.#groups.api.call("POST", "/v1/groups/unsubscribe", { json: { name: this.name } });
  }
}
