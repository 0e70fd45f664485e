// The methods that a group has both in a tab and in Node.js.
import { decodeText } from "./bodies.js";
import { hasCode, OverlaneError } from "./errors.js";
import { requireInteger, refuseUnknown } from "./options.js";
import { sleep, TIMER_MAX_MS } from "./worker.js";

/** @import { Abortable, GroupLive, JoinGroupOptions, Page, Post, Presence, ReadAfterOptions, ReadOptions, RefusedPost, UnsentPost } from "./records.js" */

/**
 * @typedef {Omit<Post, "text">} StoredPost
 * @typedef {{ limit: number, wait?: boolean, signal?: AbortSignal | undefined }} Reading With `wait`, a source waits
 * for a post, but may also return an empty page.
 */
/**
 * @typedef {object} GroupSource One group on a node.
 * @property {(from: number, reading: Reading) => Promise<{ posts: StoredPost[], current: boolean }>} page
 * @property {(cursor: string, reading: Reading) => Promise<Omit<Page, "posts"> & { posts: StoredPost[] }>} after
 * Also takes `new`, `now` and `last` for a cursor.
 * @property {() => Promise<number>} [end] The number of the next post.
 * @property {(signal?: AbortSignal) => Promise<{ settled: boolean, removed: boolean }>} progress Whether a sync has
 * completed since the node started, and whether the owner has removed the node.
 * @property {(from: number, reading: Reading) => Promise<StoredPost[]>} stored Includes the posts that wait for a key
 * or for the end of a sync.
 * @property {(from: number, reading: Reading) => Promise<StoredPost[]>} ready Stops at the first such post.
 * @property {(namespace: string) => GroupLive} live
 * @property {(signal: AbortSignal | undefined) => Presence} presence
 * @property {(signal: AbortSignal | undefined) => Promise<string[] | null>} who
 * @property {() => Promise<Omit<UnsentPost, "text">[]>} unsent
 * @property {() => Promise<Omit<RefusedPost, "text">[]>} refused
 * @property {(ids: string[]) => Promise<string[]>} retry
 * @property {(ids: string[]) => Promise<unknown>} discard
 */

/** The most posts that a node returns at once. */
const PAGE_MAX = 256;
const LIMIT_DEFAULT = 100;
const SYNC_POLL_MS = { first: 25, most: 400 };
const NEW_CURSORS = new Map([["beginning", "new"], ["now", "now"], ["last", "last"]]);

/**
 * @template {{ body?: Uint8Array }} T
 * @param {T} post
 */
const withText = (post) => ({ ...post, text: () => decodeText(post.body) });

/**
 * Checks the options of `joinGroup` that say where to start.
 * @param {JoinGroupOptions} options
 * @returns {{ from?: "now", sinceMs?: number, last?: number, publishOnly?: true }}
 */
export function joinStart({ from, last, publishOnly }) {
  if ([from !== undefined, last !== undefined, publishOnly].filter(Boolean).length > 1) {
    throw new TypeError("pass only one of `from`, `last` and `publishOnly`");
  }
  requireInteger("last", last, 1, Number.MAX_SAFE_INTEGER);
  if (publishOnly) return { publishOnly: true };
  if (last !== undefined) return { last };
  if (from === undefined || from === "beginning") return {};
  if (from === "now") return { from };
  if (from instanceof Date && from.getTime() >= 0) return { sinceMs: from.getTime() };
  throw new RangeError(`from must be "beginning", "now" or a Date since 1970, not ${from}`);
}

/** The base of both `Group` classes. */
export class GroupBase {
  #source;
  /** Whether the latest page was current. */
  #current = true;

  /** @param {GroupSource} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * Warns when reads stop being current, because a program that does not check would take them for complete.
   * @param {{ current: boolean }} page
   */
  #note({ current }) {
    if (this.#current && !current) console.warn("overlane: the group has not synced with a host yet, so newer posts may be missing; `synced()` waits for that");
    this.#current = current;
  }

  /**
   * @param {number} from
   * @param {Reading} reading
   */
  async #page(from, reading) {
    const page = await this.#source.page(from, reading);
    this.#note(page);
    return page.posts;
  }

  /** @param {StoredPost[]} posts */
  #result(posts) {
    return /** @type {Post[] & { current: boolean }} */ (Object.defineProperty(posts.map(withText), "current", { value: this.#current }));
  }

  /**
   * Resolves when the node has caught up with a host since it started, and at once on the owner's node. An empty `read`
   * then means that the group has no posts for this node. It waits while no host is reachable, and rejects with
   * `group/not_a_member` if the owner has removed this node.
   * @param {Abortable} [options]
   * @returns {Promise<void>}
   */
  async synced({ signal, ...unknown } = {}) {
    refuseUnknown("synced", unknown);
    for (let pauseMs = SYNC_POLL_MS.first; ; pauseMs = Math.min(2 * pauseMs, SYNC_POLL_MS.most)) {
      signal?.throwIfAborted();
      const { settled, removed } = await this.#source.progress(signal);
      if (removed) throw new OverlaneError("group/not_a_member", "usage", "this node was removed from the group");
      if (settled && (await this.#areLatestReady())) return;
      await sleep(pauseMs);
    }
  }

  /** The keys of earlier posts can arrive after the posts. */
  async #areLatestReady() {
    const end = await this.#end(), from = Math.max(0, end - PAGE_MAX), reading = { limit: PAGE_MAX };
    const stored = await this.#source.stored(from, reading);
    const awaited = stored.findLast(({ seq }) => seq < end) ?? stored.at(0);
    return !awaited || (await this.#source.ready(from, reading)).some(({ seq }) => seq >= awaited.seq);
  }

  #end() {
    return this.#source.end?.() ?? this.#endBefore(Infinity);
  }

  /**
   * Resolves to posts on this node, oldest first: a page from number `from` on, or the `last` ones. The page is empty
   * at the log's end. Its property `current` is false while the node has not synced with a host, and may lack newer posts.
   * @param {ReadOptions} [options]
   * @returns {Promise<Post[] & { current: boolean }>}
   */
  async read({ from, limit, last, before, ...unknown } = {}) {
    refuseUnknown("read", unknown);
    if (last === undefined && before === undefined) {
      return this.#result(await this.#page(from ?? 0, { limit: limit ?? LIMIT_DEFAULT }));
    }
    if (from !== undefined || limit !== undefined) throw new TypeError("pass either `from` and `limit`, or `last` and `before`");
    requireInteger("last", last, 1, Number.MAX_SAFE_INTEGER);
    requireInteger("before", before, 0, Number.MAX_SAFE_INTEGER);
    const posts = await this.#last(last ?? LIMIT_DEFAULT, before);
    // The search for the end of an empty log may have read no page.
    if (posts.length === 0) await this.#page(0, { limit: 1 });
    return this.#result(posts);
  }

  /**
   * @param {number} count
   * @param {number | undefined} before
   */
  async #last(count, before) {
    /** @type {StoredPost[]} */
    let posts = [];
    let end = before ?? (await this.#end());
    for (let span = count; end > 0; span = Math.max(count, PAGE_MAX)) {
      const from = Math.max(0, end - span);
      posts = (await this.#range(from, end)).concat(posts);
      // Numbers are not always consecutive.
      end = posts.length < count ? await this.#endBefore(from) : 0;
    }
    return posts.slice(-count);
  }

  /**
   * @param {number} from
   * @param {number} end
   */
  async #range(from, end) {
    const posts = [];
    while (from < end) {
      const page = await this.#page(from, { limit: Math.min(end - from, PAGE_MAX) });
      posts.push(...page.filter(({ seq }) => seq < end));
      from = (page.at(-1)?.seq ?? end) + 1;
    }
    return posts;
  }

  /**
   * Finds the number after the last post below `bound` by exponential search. It is 0 if there is no such post.
   * @param {number} bound
   */
  async #endBefore(bound) {
    let [low, high] = [0, bound];
    for (let step = 1; low < high; step *= 2) {
      const probe = low + Math.min(step - 1, Math.floor((high - low) / 2));
      const [post] = (await this.#source.page(probe, { limit: 1 })).posts;
      if (post && post.seq < bound) low = post.seq + 1;
      else high = probe;
    }
    return low;
  }

  /**
   * Resolves to the posts after a cursor, and the next cursor. Unlike a number, a saved cursor makes its reader neither
   * miss nor repeat a post after a restore, or on another member's node.
   * @param {string | null} [cursor] That of the previous page. Without one, reading starts at `from`.
   * @param {ReadAfterOptions} [options]
   * @returns {Promise<Page>}
   */
  async readAfter(cursor, { from = "beginning", limit = LIMIT_DEFAULT, waitMs = 0, signal, ...unknown } = {}) {
    refuseUnknown("readAfter", unknown);
    const start = NEW_CURSORS.get(from);
    if (!start) throw new RangeError(`from must be "beginning", "now" or "last", not ${from}`);
    if (typeof (cursor ?? "") !== "string") throw new TypeError("readAfter takes a cursor or undefined first, and then its options");
    requireInteger("limit", limit, 1, Number.MAX_SAFE_INTEGER);
    requireInteger("waitMs", waitMs, 0, TIMER_MAX_MS);
    const timeout = AbortSignal.timeout(waitMs), either = signal ? AbortSignal.any([signal, timeout]) : timeout;
    let page = await this.#source.after(cursor ?? start, { limit, signal });
    while (page.posts.length === 0 && page.missed === 0 && (page.more || waitMs > 0)) {
      try {
        page = await this.#source.after(page.cursor, page.more ? { limit, signal } : { limit, wait: true, signal: either });
      } catch (error) {
        if (!timeout.aborted || error !== timeout.reason) throw error;
        break;
      }
    }
    this.#note(page);
    return { ...page, posts: page.posts.map(withText) };
  }

  /**
   * Yields the posts in order, starting at number `from`, and then waits for more. Ends when the node is closed.
   * @param {{ from?: number } & Abortable} [options]
   * @returns {AsyncGenerator<Post, void, void>}
   */
  async *posts({ from = 0, signal, ...unknown } = {}) {
    refuseUnknown("posts", unknown);
    for (;;) {
      const page = await this.#source.page(from, { limit: PAGE_MAX, wait: true, signal })
        .catch((error) => (hasCode(error, "node/closed") ? undefined : Promise.reject(error)));
      if (!page) return;
      for (const post of page.posts) {
        signal?.throwIfAborted();
        from = post.seq + 1;
        yield withText(post);
      }
    }
  }

  /**
   * Sends messages that are never stored to the members that listen now, and listens to them.
   * @param {string} namespace
   * @returns {GroupLive}
   */
  live(namespace) {
    return this.#source.live(namespace);
  }

  /**
   * Follows who is here. A member is here while it follows this or listens, and for ten seconds after a send.
   * @param {Abortable} [options]
   * @returns {Presence}
   */
  presence({ signal, ...unknown } = {}) {
    refuseUnknown("presence", unknown);
    return this.#source.presence(signal);
  }

  /**
   * Resolves to the DIDs of the members that are here, or to null if no host answers. It does not make this node one of them.
   * @param {Abortable} [options]
   * @returns {Promise<string[] | null>}
   */
  async who({ signal, ...unknown } = {}) {
    refuseUnknown("who", unknown);
    return this.#source.who(signal);
  }

  /**
   * Lists this node's posts that wait for a host, oldest first. Each keeps its id when it appears among the posts.
   * @returns {Promise<UnsentPost[]>}
   */
  async unsent() {
    return (await this.#source.unsent()).map(withText);
  }

  /**
   * Lists this node's posts that were refused or lost, each with an error code. They stay until `retry` or `discard`.
   * @returns {Promise<RefusedPost[]>}
   */
  async refused() {
    return (await this.#source.refused()).map(withText);
  }

  /**
   * Posts the bodies of these refused posts again, in the order in which they were written, and resolves to their new ids.
   * @param {string[]} ids
   * @returns {Promise<string[]>}
   */
  async retry(ids) {
    return this.#source.retry(ids);
  }

  /**
   * Deletes these refused posts.
   * @param {string[]} ids
   * @returns {Promise<void>}
   */
  async discard(ids) {
    await this.#source.discard(ids);
  }
}
