// The overview: problems, messages, contacts, groups and shared files.
import { ask } from "./ask.js";
import { button, detail, item, lengthOf, list, messageBody, orFailure, peerText, showMore } from "./controls.js";
import { byId, code, el, show } from "./dom.js";
import { dropRate, rate } from "./live.js";
import { checkPresence, mayInvite, othersIn, tally } from "./members.js";
import { refreshFollowed, sentLists } from "./outbox.js";
import { allNames, bytes, clock, command, count, did, isContact, isOwn, label, nameOf, number, short, withNames } from "./words.js";

/**
 * @typedef {{ did: string, name: string | null, tags: string[], blocked: boolean }} Contact
 * @typedef {{ accept: string, contacts: Contact[] }} Contacts
 * @typedef {{ did: string, links: { peer: string, up: boolean }[], delivery: import("./queues.js").Delivery | null, subscriptions?: Subscription[] }
 *   & { exposures?: Exposure[] } & import("./live.js").LiveStatus} Status
 * @typedef {{ port: number, to: string[], tags: string[], admins: boolean, target: string, streams: number, problem: string | null }} Exposure
 * @typedef {{ step: string, severity: string, finding: string, found: string, meaning?: string, next?: string }} Check
 * @typedef {{ id: string, from: string, namespace: string, bytes: number, received_ms: number, sealed: boolean, text: string | null, file_name?: string }} Received
 * @typedef {{ group: string, name: string, kind: string, writers: string[], owned: boolean, member: boolean, members: string[], posts: number, waiting: number, no_room: boolean, courses: { error: string | null }[] }} Group
 * @typedef {{ name: string, group: string, lag: number | null, missed: number, skipped: number, problem: string | null }} Subscription
 * @typedef {{ number: number, kind: string, state: string, reason: { text: string } | null, holders: string[], file: { name: string, size: number } | null }} Share
 */

// Entries of a list.
const LISTED = 10;

// The most bodies that the API returns at once.
const BODIES_MAX = 136;

/**
 * Text from `doctor`, with commands as code. Outside them, DIDs have names.
 * @param {string} text
 */
const prose = (text) => text.split("`").map((part, at) => (at % 2 === 1 || part.startsWith("overlane ") ? code(part) : peerText(withNames(part))));

/** @param {string} text */
const sentence = (text) => `${text.charAt(0).toUpperCase()}${text.slice(1).replace(/\.$/, "")}.`;

/**
 * The checks that `doctor` shows under another name.
 * @type {Record<string, string>}
 */
const LABELS = { application: "buffers", custody: "inbox", slot: "replay", ways: "addresses" };

/** @type {(check: Check, heading: HTMLElement | false) => HTMLElement} */
const finding = ({ step, found, meaning, next }, heading) => item([
  el("p", {}, heading, prose(`${LABELS[step] ?? step}: ${found}`)),
  meaning && detail(prose(sentence(meaning))),
  next && el("p", {}, el("strong", {}, "What to do: "), prose(next)),
]);

/**
 * Shows the problems, most severe first, and returns them. Advice, and routine states without a remedy, are notes.
 * @param {Check[]} checks
 */
export function showProblems(checks) {
  const found = ["bad", "warning"].flatMap((severity) => checks.filter((check) => check.finding === severity));
  /** @param {Check} check */
  const isRoutine = ({ severity, next }) => severity === "routine" && !next;
  const problems = found.filter((check) => check.severity !== "advice" && !isRoutine(check));
  const notes = found.filter((check) => check.severity === "advice" || isRoutine(check));
  /** @param {Check} check */
  const heading = ({ finding: severity }) => el("strong", { class: severity }, severity === "bad" ? "Error: " : "Warning: ");
  show("problems", list(problems.map((problem) => finding(problem, heading(problem))), "No problems found."));
  byId("notes").hidden = notes.length === 0;
  show("notes-title", count(notes.length, "note", "notes"));
  show("note-list", list(notes.map((note) => finding(note, false)), ""));
  return problems;
}

/** @param {Received} message */
function unread(message) {
  const { id, from, namespace, bytes: size, received_ms, sealed } = message;
  const subject = `message from ${label(from)}`;
  return item([
    el("p", {}, did(from), " ", el("span", { class: "detail" }, clock(received_ms), `, ${bytes(size)}`,
      namespace !== "text" && namespace !== "" && [", ", peerText(namespace)], !sealed && ", not encrypted")),
    messageBody(message),
  ], [
    !isOwn(from) && button("Reply", `to ${label(from)}`, "compose", nameOf(from) ?? from),
    !isOwn(from) && !isContact(from) && [button("Add contact", label(from), "addContact", from), button("Block", label(from), "block", from)],
    button("Delete", subject, "acknowledge", id),
  ]);
}

/** @type {(contact: Contact, linked: boolean, removed: boolean, isPublished: boolean) => HTMLElement} */
function contact({ did: account, name, tags, blocked }, linked, removed, isPublished) {
  const who = name ?? short(account);
  return item([
    el("p", {}, el("strong", {}, name === null ? "No name" : peerText(name)), " ", blocked && el("span", { class: "bad" }, "blocked")),
    detail(el("code", { title: account }, short(account)), name !== null && !isContact(account) && ", team member", linked && ", linked", tags.length > 0 && [", tags: ", peerText(tags.join(", "))]),
    removed && el("p", { class: "bad" }, "Removed from the overlay"),
  ], [
    !blocked && !removed && button("Message", who, "compose", name ?? account),
    button("Copy DID", `of ${who}`, "copy", account),
    blocked ? button("Unblock", who, "unblock", account) : button("Block", who, "block", account),
    isPublished && button("Rename", who, "renameMember", account),
    isContact(account) && button("Remove", who, "removeContact", account),
  ]);
}

/** @param {Subscription} subscription */
const progress = ({ name, lag, missed, skipped, problem }) => detail("Subscription ", peerText(name),
  lag === null ? ": lag unknown, not synced" : `: ${count(lag, "post", "posts")} behind`,
  missed > 0 && [", ", el("strong", { class: "bad" }, `${number(missed)} missed`)],
  skipped > 0 && [", ", el("strong", { class: "warning" }, `${number(skipped)} unreadable`)],
  problem && [", stuck: ", code(problem)]);

/** @type {(group: Group, status: Status, isPrivate: boolean) => HTMLElement} */
function group({ group: id, name, kind, writers, owned, member, members, posts, waiting, no_room: noRoom, courses }, { did: own, subscriptions = [] }, isPrivate) {
  const others = members.filter((it) => it !== own);
  const error = courses.find((it) => it.error)?.error;
  const isTable = kind === "table", mayWrite = member && (kind === "log" || owned || writers.includes(own));
  return item([
    el("p", {}, el("strong", {}, peerText(name)), " ", el("span", { class: "detail" }, isTable ? `table, ${count(posts, "entry", "entries")}` : count(posts, "post", "posts"), owned && ", owned by you")),
    detail(member ? "Members: you" : "You are not a member. Members: ", others.slice(0, LISTED).map((it, at) => [(member || at > 0) && ", ", did(it)]),
      others.length > LISTED && ` and ${number(others.length - LISTED)} more`),
    waiting > 0 && detail(`${count(waiting, "post is", "posts are")} waiting for a host.`),
    subscriptions.filter((subscription) => subscription.group === id).map(progress),
    noRoom && el("p", { class: "warning" }, "This node takes no posts until its disk has room."),
    error && el("p", { class: "warning" }, "The last sync failed: ", code(error)),
  ], [
    posts > 0 && (isTable ? button("Read", `the keys of ${name}`, "readKeys", id) : button("Read", `the posts of ${name}`, "readPosts", id)),
    button("Who is here", `in ${name}`, "whoIsHere", id),
    mayWrite && !isTable && button("Post", `to ${name}`, "post", id),
    mayWrite && isTable && [button("Set key", `in ${name}`, "putKey", id), button("Delete key", `from ${name}`, "deleteKey", id)],
    owned && button("Invite", `to ${name}`, "inviteMember", id),
    owned && isPrivate && button("Invite all", `members to ${name}`, "inviteAll", id),
    owned && others.length > 0 && button("Remove member", `from ${name}`, "removeMember", id),
  ]);
}

/** @param {Share} share */
function share({ number: id, state, reason, holders, file }) {
  const name = file?.name ?? `Reference ${id}`;
  const missing = state === "unavailable";
  return item([
    el("p", {}, el("strong", {}, peerText(name)), " ", file && el("span", { class: "detail" }, bytes(file.size))),
    detail(state === "live" ? `Shared; ${count(holders.length, "node has", "nodes have")} opened it` : [missing ? "Unavailable" : "Revoked", reason && [": ", peerText(reason.text)]]),
  ], [
    state === "live" && button("Ticket", `for ${name}`, "shareTicket", String(id)),
    (state === "live" || missing) && button("Revoke", name, "revoke", String(id)),
  ]);
}

/** @param {Exposure} exposed */
function exposure({ port, to, tags, admins, target, streams, problem }) {
  const audience = [...to, ...tags.map((tag) => `the tag ${tag}`), ...(admins ? ["the administrators"] : [])];
  return item([
    el("p", {}, el("strong", {}, `Port ${port}`), ` leads to ${target}`),
    detail(["For ", peerText(audience.join(", ")), `; ${count(streams, "open stream", "open streams")}`]),
    problem && el("p", { class: "bad" }, problem),
  ]);
}

/** @type {(contacts: Contact[], linked: Set<string>, removed: Set<string>, published: Set<string>) => unknown} */
function contactList(contacts, linked, removed, published) {
  const search = /** @type {HTMLInputElement} */ (byId("contact-search"));
  search.hidden = contacts.length <= LISTED && search.value === "";
  const text = search.value.trim().normalize("NFC").toLowerCase();
  const found = contacts.filter((it) => it.name?.toLowerCase().includes(text) || it.did.startsWith(text) || it.tags.includes(text));
  return [list(found.slice(0, LISTED).map((it) => contact(it, linked.has(it.did), removed.has(it.did), published.has(it.did))),
    text ? "No contact matches." : "No contacts yet."),
  found.length > LISTED && detail(`${number(found.length - LISTED)} more; search to find them.`)];
}

/**
 * A headline figure, which leads to the section with this heading.
 * @type {(heading: string, name: string, value: string, isBad?: boolean) => HTMLElement}
 */
const figure = (heading, name, value, isBad) => el("button", { type: "button", "data-action": "goTo", "data-argument": heading },
  el("strong", { class: isBad && "bad" }, value), ` ${name}`);

/**
 * @param {Status} status
 * @param {Contacts} contacts
 * @param {string} token
 * @param {AbortSignal} signal
 */
export async function refreshOverview(status, { accept, contacts }, token, signal) {
  /** @type {(id: string, content: () => Promise<unknown>) => Promise<void>} */
  const section = async (id, content) => show(id, await orFailure(content));
  /** @type {<T>(path: string) => Promise<T>} */
  const get = (path) => ask(path, token, signal);
  const [received, outbox] = [status.delivery?.queue.messages ?? 0, status.delivery?.outbox.messages ?? 0];
  const linked = new Set(status.links.filter((it) => it.up).map((it) => it.peer));

  /** @type {import("./members.js").Overlay} */
  const overlay = await get("/v1/overlay?brief=true");
  const removed = new Set(overlay.members.filter((it) => it.state === "removed").map((it) => it.did));
  checkPresence(overlay, status.did);
  const others = othersIn(overlay, status.did);
  const { online, offline, unknown } = tally(others);
  const named = others.filter((member) => ["owner", "admin"].includes(overlay.role) && member.published_name !== null && !removed.has(member.did));
  const published = new Set(named.map((member) => member.did));
  const listed = new Set(contacts.map((entry) => entry.did));
  const colleagues = others.filter((member) => member.name !== null && !removed.has(member.did) && !listed.has(member.did));
  const people = [...contacts, ...colleagues.map((member) => ({ ...member, blocked: false }))];
  const parked = status.delivery?.parked ?? 0;
  const dropped = dropRate(status.live_activity);

  show("figures", overlay.role !== "open" && figure("members-title", `of ${count(online + offline + unknown, "member", "members")} online${unknown > 0 ? `, ${number(unknown)} unknown` : ""}`, number(online)),
    figure("contacts-title", people.length === 1 ? "contact" : "contacts", number(people.length)), figure("unread-title", "unread", number(received - parked)),
    figure("pending-title", "pending", number(outbox)), figure("parked-title", "parked", number(parked), parked > 0),
    status.live_activity && figure("live-title", `live/s received, ${rate(status.live_activity, "sent")} sent`, rate(status.live_activity, "received")),
    dropped !== "0" && figure("live-title", "live/s dropped", dropped, true));
  byId("invite").hidden = overlay.role !== "open" && !mayInvite(overlay);
  byId("invite").dataset.argument = overlay.role;
  show("own", button("Copy my DID", "to the clipboard", "copy", status.did));
  show("contact-names", allNames().map((value) => el("option", { value })));
  show("contacts", accept === "contacts" && el("p", { class: "help" }, "This node accepts messages only from contacts."),
    contactList(people, linked, removed, published));
  byId("exposed").hidden = !status.exposures;
  show("exposures", list((status.exposures ?? []).map(exposure), "No port is exposed."));
  show("unread-title", "Unread messages", received > parked && ` (${number(received - parked)})`);
  show("pending-title", "Pending messages", outbox > 0 && ` (${number(outbox)})`);
  await Promise.all([
    section("unread", async () => {
      const limit = lengthOf("unread");
      /** @type {{ messages: Received[] }[]} */
      const [{ messages: first }, all] = await Promise.all([get(`/v1/queue?limit=${limit}&text=true`), ...(limit > BODIES_MAX ? [get(`/v1/queue?limit=${limit}`)] : [])]);
      const withText = new Map(first.map((message) => [message.id, message]));
      const messages = all?.messages.map((message) => withText.get(message.id) ?? { ...message, text: null }) ?? first;
      return [list(messages.map(unread), received > parked ? "All are being processed." : "No unread messages."),
        messages.length === limit && received - parked > limit && showMore("unread", `${number(received - parked - limit)} more`, command("queue list"))];
    }),
    section("pending", () => sentLists(outbox, get)),
    refreshFollowed(get),
    section("groups", async () => {
      /** @type {{ groups: Group[] }} */
      const { groups } = await get("/v1/groups");
      return list(groups.map((it) => group(it, status, overlay.role !== "open")), "No groups.");
    }),
    section("shares", async () => {
      /** @type {{ references: Share[] }} */
      const { references } = await get("/v1/refs");
      return list(references.filter((it) => it.kind === "shared").map(share), "No shared files.");
    }),
  ]);
}
