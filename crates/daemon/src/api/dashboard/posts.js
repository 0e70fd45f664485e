// A group's dialogs: its posts, a page at a time from the newest, its members, and a table's keys.
import { call } from "./ask.js";
import { choose, detail, item, list, peerText } from "./controls.js";
import { el } from "./dom.js";
import { clock, did, label, number } from "./words.js";

/** @typedef {{ seq: number, author: string, written_ms: number, text?: string | null, body?: string | null }} Post */

const PAGE_POSTS = 20;

/** @type {(group: string, from: number, most: number) => Promise<Post[]>} */
const read = async (group, from, most) => (await call("POST", "/v1/groups/read", { group, from, most })).posts;

/**
 * The number after the last post below `bound`, or 0. Numbers have gaps, so it takes an exponential search.
 * @type {(group: string, bound: number) => Promise<number>}
 */
async function endBefore(group, bound) {
  let [low, high] = [0, bound];
  for (let step = 1; low < high; step *= 2) {
    const probe = low + Math.min(step - 1, Math.floor((high - low) / 2)), [post] = await read(group, probe, 1);
    if (post && post.seq < bound) low = post.seq + 1;
    else high = probe;
  }
  return low;
}

/** @param {Post} post */
const row = ({ author, written_ms: writtenMs, text, body }) => item([
  el("p", {}, did(author), " ", el("span", { class: "detail" }, clock(writtenMs))),
  typeof text === "string"
    ? el("p", { class: "body quoted" }, peerText(text))
    : detail(typeof body === "string" ? "This post is not text." : "This node cannot read this post."),
]);

/** @param {string} group */
export async function readPosts(group) {
  for (let end = await endBefore(group, Infinity); ;) {
    const from = Math.max(0, end - PAGE_POSTS);
    const posts = (await read(group, from, PAGE_POSTS)).filter(({ seq }) => seq < end).reverse();
    end = await endBefore(group, from);
    const attributes = { class: "posts", role: "group", "aria-label": "Posts", tabindex: "0" };
    const content = el("div", attributes, list(posts.map(row), "No posts on this node."));
    if (!(await choose("Posts, newest first", content, [end > 0 && "Earlier posts"]))) return;
  }
}

/**
 * Lists every member, those that are in the group's room first. Asking does not put this node there.
 * @param {string} group
 */
export async function whoIsHere(group) {
  /** @type {[{ groups: import("./overview.js").Group[] }, { here: { member: string }[] | null }]} */
  const [{ groups }, { here }] = await Promise.all([call("GET", "/v1/groups"),
    // The members are known even if this node may not ask.
    call("GET", `/v1/groups/who?${new URLSearchParams({ group })}`).catch(() => ({ here: null }))]);
  const present = new Set(here?.map(({ member }) => member));
  const members = [...new Set([...present, ...groups.find((listed) => listed.group === group)?.members ?? []])]
    .sort((one, other) => Number(present.has(other)) - Number(present.has(one)) || label(one).localeCompare(label(other)));
  const rows = members.map((member) => item([el("p", {}, did(member), present.has(member) && [" ", el("strong", {}, "is here")])]));
  const summary = here === null ? "No host has said who is here." : `Here now: ${number(present.size)} of ${number(members.length)}.`;
  await choose("Members", [el("p", {}, summary), el("div", { class: "posts", role: "group", "aria-label": "Members", tabindex: "0" }, list(rows, "No members."))], []);
}

/** @param {{ key: string, text?: string, author: string, written_ms: number, unsent?: boolean }} entry */
const keyRow = ({ key, text, author, written_ms: writtenMs, unsent }) => item([
  el("p", {}, el("strong", {}, peerText(key)), " ", el("span", { class: "detail" }, did(author), " ", clock(writtenMs), unsent && ", unsent")),
  text === undefined ? detail("This value is not text.") : el("p", { class: "body quoted" }, peerText(text)),
]);

/** @param {string} table */
export async function readKeys(table) {
  for (let /** @type {string | null} */ after = null; ;) {
    /** @type {{ entries: Parameters<typeof keyRow>[0][], next: string | null, current: boolean }} */
    const { entries, next, current } = await call("POST", "/v1/tables/list", { table, after, most: PAGE_POSTS });
    const attributes = { class: "posts", role: "group", "aria-label": "Keys", tabindex: "0" };
    const warning = !current && el("p", { class: "warning" }, "Newer or unreadable values may be missing.");
    const content = el("div", attributes, warning, list(entries.map(keyRow), "No keys on this node."));
    if (!(await choose("Keys", content, [next !== null && "More keys"]))) return;
    after = next;
  }
}
