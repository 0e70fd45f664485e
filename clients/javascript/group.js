import { call, OverlaneError } from "./errors.js";
import { groupLiveOf, presenceOf, whoIn } from "./live-tab.js";
import { refuseUnknown } from "./options.js";
import { GroupReader, withText } from "./posts.js";

/** @import { WebNode } from "./bindings.js" */
/** @import { BodyReader } from "./bodies.js" */
/** @import { Abortable, Body, GroupInfo, GroupLive, PostOptions, Presence, RefusedPost, UnsentPost } from "./records.js" */

/** An encrypted log that this node is a member of. `joinGroup`, `group` and `groups` return these. */
export class Group extends GroupReader {
  #node;
  #bodies;

  /**
   * @param {WebNode} node
   * @param {BodyReader} bodies
   * @param {GroupInfo} info
   */
  constructor(node, bodies, info) {
    super({
      page: (from, { limit, wait, signal }) => call(() => node.readGroup(info.id, { from, limit, wait }, signal)),
      after: (cursor, { limit, wait = false, signal }) => call(() => node.readAfter(info.id, { cursor, limit, wait }, signal)),
      end: () => call(() => node.groupEnd(info.id)),
      progress: () => call(() => node.groupProgress(info.id)),
      stored: async (from) => (await call(() => node.storedPosts(info.id, from))).posts,
      ready: async (from, { limit }) => (await call(() => node.readGroup(info.id, { from, limit }))).posts,
    });
    this.#node = node;
    this.#bodies = bodies;
    /** @readonly */
    this.id = info.id;
    /** @readonly */
    this.name = info.name;
  }

  /**
   * Returns the current members, hosts and number of posts.
   * @returns {Promise<GroupInfo>}
   */
  async info() {
    const info = (await call(() => this.#node.groups())).find((group) => group.id === this.id);
    if (!info) throw new OverlaneError("api/no_such_group", "usage", `this node has left the group ${this.name}`);
    return info;
  }

  /**
   * Sends messages that are never stored to the members that listen now, and listens to them.
   * @param {string} namespace
   * @returns {GroupLive}
   */
  live(namespace) {
    return groupLiveOf(this.#node, this.id, namespace);
  }

  /**
   * Follows who is here. A member is here while it follows this or listens, and for ten seconds after a send.
   * @param {Abortable} [options]
   * @returns {Presence}
   */
  presence({ signal, ...unknown } = {}) {
    refuseUnknown("presence", unknown);
    return presenceOf(this.#node, { group: this.id, isHere: true }, signal);
  }

  /**
   * Resolves to the DIDs of the members that are here, or to null if no host answers. It does not make this node one of them.
   * @param {Abortable} [options]
   * @returns {Promise<string[] | null>}
   */
  async who({ signal, ...unknown } = {}) {
    refuseUnknown("who", unknown);
    return whoIn(this.#node, this.id, signal);
  }

  /**
   * Resolves to the post's id when it is durable here. The node sends it when a host is reachable.
   * Calls keep their order without being awaited.
   * @param {Body} body
   * @param {PostOptions} [options]
   * @returns {Promise<string>}
   */
  async post(body, options) {
    refuseUnknown("post", options, ["key"]);
    return (await this.#post([body], options?.key))[0];
  }

  /**
   * Like `post`, for up to 1,024 posts in one commit, all or none. `key` names the whole batch.
   * @param {Body[]} bodies
   * @param {PostOptions} [options]
   * @returns {Promise<string[]>}
   */
  async postBatch(bodies, { key, ...unknown } = {}) {
    refuseUnknown("postBatch", unknown);
    if (!Array.isArray(bodies)) throw new TypeError("postBatch takes an array of bodies; use post for one");
    return this.#post(bodies, key);
  }

  /**
   * @param {Body[]} bodies
   * @param {string | undefined} key
   */
  async #post(bodies, key) {
    const posted = await call(() => this.#bodies.submit(bodies, (bodies) => this.#node.postGroup(this.id, bodies, key)));
    return posted.map(({ id }) => id);
  }

  /**
   * Lists this node's posts that wait for a host, oldest first. Each keeps its id when it appears among the posts.
   * @returns {Promise<UnsentPost[]>}
   */
  async unsent() {
    return (await call(() => this.#node.unsentPosts(this.id))).map(withText);
  }

  /**
   * Lists this node's posts that were refused or lost, each with an error code. They stay until `retry` or `discard`.
   * @returns {Promise<RefusedPost[]>}
   */
  async refused() {
    return (await call(() => this.#node.refusedPosts(this.id))).map(withText);
  }

  /**
   * Posts the bodies of these refused posts again, in the order in which they were written, and resolves to their new ids.
   * @param {string[]} ids
   * @returns {Promise<string[]>}
   */
  async retry(ids) {
    return (await call(() => this.#node.retryPosts(this.id, ids))).map(({ id }) => id);
  }

  /**
   * Deletes these refused posts.
   * @param {string[]} ids
   * @returns {Promise<void>}
   */
  async discard(ids) {
    await call(() => this.#node.discardPosts(this.id, ids));
  }

  /** Leaves the group and deletes the local copy. */
  leave() {
    return call(() => this.#node.leaveGroup(this.id));
  }
}
