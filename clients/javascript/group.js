import { call, OverlaneError } from "./errors.js";
import { groupLiveOf, presenceOf, whoIn } from "./live-tab.js";
import { refuseUnknown } from "./options.js";
import { GroupBase } from "./posts.js";

/** @import { WebNode } from "./bindings.js" */
/** @import { BodyReader } from "./bodies.js" */
/** @import { Body, GroupInfo, PostOptions } from "./records.js" */

/** An encrypted log that this node is a member of. `joinGroup`, `group` and `groups` return these. */
export class Group extends GroupBase {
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
      live: (namespace) => groupLiveOf(node, info.id, namespace),
      presence: (signal) => presenceOf(node, { group: info.id, isHere: true }, signal),
      who: (signal) => whoIn(node, info.id, signal),
      unsent: () => call(() => node.unsentPosts(info.id)),
      refused: () => call(() => node.refusedPosts(info.id)),
      retry: async (ids) => (await call(() => node.retryPosts(info.id, ids))).map(({ id }) => id),
      discard: (ids) => call(() => node.discardPosts(info.id, ids)),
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

  /** Leaves the group and deletes the local copy. */
  leave() {
    return call(() => this.#node.leaveGroup(this.id));
  }
}
