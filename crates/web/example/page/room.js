// A group as a chat room. The node keeps its posts, so the room needs no history of its own and no network.
import { decodePost, encodePost, ownName } from "./names.js";
import { showHere, showRoom } from "./view.js";

/** @import { Group, Post, UnsentPost } from "/package/index.js" */
/** @import { Entry } from "./history.js" */

const PAGE_POSTS = 50;

export class Room {
  #group;
  #did;
  /** @type {Post[]} */
  #posts = [];
  #hasEarlier = false;
  #isLoading = true;
  /** Updates run one after another. */
  #updated = Promise.resolve();

  /**
   * @param {Group} group
   * @param {string} did This node's.
   */
  constructor(group, did) {
    this.#group = group;
    this.#did = did;
    showRoom(group, { entries: [], note: "", isLoading: true, showEarlier: undefined });
    void group.synced().finally(() => {
      this.#isLoading = false;
      return this.update();
    });
    this.#followPresence().catch(() => showHere(group.id, undefined));
  }

  /** Keeps this user in the room, and shows who else is. It fails once the owner has removed this node. */
  async #followPresence() {
    /** @type {Set<string>} */
    const others = new Set();
    for await (const { change, member } of this.#group.presence()) {
      if (member && change === "left") others.delete(member);
      else if (member && member !== this.#did) others.add(member);
      showHere(this.#group.id, change === "unknown" ? undefined : [...others]);
    }
  }

  /** @param {string} text */
  async post(text) {
    await this.#group.post(encodePost(ownName(this.#did), text));
  }

  /** @param {boolean} [earlier] Whether to add the page before the first shown post. */
  update(earlier = false) {
    return (this.#updated = this.#updated.catch(() => {}).then(() => this.#update(earlier)));
  }

  /** @param {boolean} earlier */
  async #update(earlier) {
    const group = this.#group;
    // In this order, a post that a host accepts meanwhile is in at least one of the lists.
    const [unsent, refused] = await Promise.all([group.unsent(), group.refused()]);
    if (earlier || this.#posts.length === 0) {
      const page = await group.read({ last: PAGE_POSTS + 1, before: this.#posts[0]?.seq });
      this.#hasEarlier = page.length > PAGE_POSTS;
      this.#posts.unshift(...page.slice(-PAGE_POSTS));
    }
    for (let page = this.#posts; page.length > 0; this.#posts.push(...page)) {
      page = await group.read({ from: page[page.length - 1].seq + 1 });
    }
    const waiting = new Set(unsent.map(({ id }) => id)), shown = new Set(this.#posts.map(({ id }) => id));
    const entries = [
      ...this.#posts.map((post) => this.#entry(post, post.author, waiting.has(post.id) ? undefined : "sent")),
      ...unsent.filter(({ id }) => !shown.has(id)).map((post) => this.#entry(post, this.#did, undefined)),
    ];
    const note = refused.length > 0 ? `${refused.length} of your posts were refused (${refused.at(-1)?.code}).` : "";
    const showEarlier = this.#hasEarlier ? () => void this.update(true) : undefined;
    showRoom(group, { entries, note, isLoading: this.#isLoading, showEarlier });
  }

  /**
   * @param {UnsentPost & Pick<Post, "authorPublishedName">} post
   * @param {string} author
   * @param {string | undefined} outcome
   * @returns {Entry}
   */
  #entry({ id, writtenMs, body, text, authorPublishedName }, author, outcome) {
    const { name, content } = decodePost(body ? text() : "(You cannot read this post.)");
    return { id, peer: this.#group.id, author, name: authorPublishedName ?? name, own: author === this.#did, timeMs: writtenMs, content, outcome };
  }
}
