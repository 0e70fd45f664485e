// The members of a private overlay as a searchable, sortable table, and this node's invitations.
import { call } from "./ask.js";
import { button, detail, item, list, peerText, update } from "./controls.js";
import { byId, code, el, show } from "./dom.js";
import { clock, command, count, duration, number, short } from "./words.js";

/**
 * @typedef {object} Member
 * @property {string} did
 * @property {string} state
 * @property {number} since_ms
 * @property {string | null} name
 * @property {string | null} published_name
 * @property {string | null} moved_name
 * @property {boolean | null} answers
 * @property {string[]} tags
 * @property {string[]} [local_tags] those of its tags that only this node knows
 * @property {boolean} linked
 * @property {boolean | null} online null if this node cannot know
 * @property {number | null} last_seen_ms
 * @property {string | null} version
 * @property {number | null} backlog
 * @typedef {{ id: string, name?: string | null, state: string, expires_ms: number, uses: number, admitted: string[], tags: string[] }} Invitation
 * @typedef {{ role: string, owner: string | null, owner_status?: Member | null, admins: string[], members: Member[], invitations: Invitation[], refused?: { did: string, error: string }[] }} Overlay
 */

const PAGE_ROWS = 25;
const INVITATIONS_SHOWN = 20;
const ANSWER_SHOWN_MS = 300_000;
const CHECK_EVERY_MS = 60_000;

// A larger overlay is checked only on request.
const CHECKED_MAX = 64;

// A shorter prefix of a DID would match named members by chance.
const DID_PREFIX_MIN = 6;

const collator = new Intl.Collator("en", { numeric: true });

/** @type {Overlay} */
let overlay = { role: "open", owner: null, admins: [], members: [], invitations: [] };
let ownDid = "";
let order = { column: "status", direction: 1 };
let page = 0;

/**
 * The result of the latest check, by DID.
 * @type {Map<string, boolean | null>}
 */
let answers = new Map();
let checkedMs = 0;
let lastCheck = { atMs: 0, unlinked: "" };

/**
 * Checks in the background whether the members without a link answer. The next refresh shows the result.
 * @type {(latest: Overlay, own: string) => void}
 */
export function checkPresence(latest, own) {
  ownDid = own;
  const members = othersIn(latest, own).filter((member) => member.state !== "removed");
  const unlinked = members.filter((member) => !member.linked).map((member) => member.did).join();
  const isDue = unlinked !== lastCheck.unlinked || Date.now() - lastCheck.atMs >= CHECK_EVERY_MS;
  if (!isDue || members.length > CHECKED_MAX || document.hidden) return;
  lastCheck = { atMs: Date.now(), unlinked };
  // The refresh reports a node that does not answer.
  call("GET", "/v1/overlay?brief=true&ping=true").then(noteAnswers, () => undefined);
}

/**
 * Keeps the result of a check, and returns it as text.
 * @param {Overlay} checked
 */
export function noteAnswers(checked) {
  const members = othersIn(checked, ownDid).filter((member) => member.state !== "removed");
  const relayed = members.filter((member) => !member.linked);
  [answers, checkedMs] = [new Map(relayed.map((member) => [member.did, member.answers])), Date.now()];
  const [yes, unchecked] = [true, null].map((value) => members.filter((member) => member.answers === value).length);
  const rest = unchecked > 0 ? `; ${number(unchecked)} not checked` : "";
  return `${number(yes)} of ${count(members.length, "member", "members")} answered${rest}.`;
}

/** @param {Member} member */
const answerOf = ({ did }) => (Date.now() - checkedMs < ANSWER_SHOWN_MS ? answers.get(did) : undefined);

/** @param {string} id */
const valueOf = (id) => /** @type {HTMLInputElement} */ (byId(id)).value;

/** @param {Member} member */
function statusOf(member) {
  if (member.state === "removed") return "removed";
  const answer = answerOf(member);
  if (member.online || answer) return "online";
  return member.online === null && answer !== false ? "unknown" : "offline";
}

/**
 * The overlay's accounts other than `own`, each with the name to show.
 * @type {(overlay: Overlay, own: string) => Member[]}
 */
export const othersIn = ({ owner_status, members }, own) => [...(owner_status ? [owner_status] : []), ...members]
  .filter((member) => member.did !== own).map((member) => ({ ...member, name: member.name ?? member.published_name }));

/** @param {Member[]} members */
export function tally(members) {
  const counts = { online: 0, offline: 0, unknown: 0, removed: 0 };
  for (const member of members) counts[statusOf(member)] += 1;
  return counts;
}

/**
 * The sort key of each column. A row without one comes last in either direction.
 * @type {Record<string, (member: Member) => string | number | null>}
 */
const KEYS = {
  name: (it) => it.name,
  tags: (it) => it.tags.join(" ") || null,
  status: (it) => ({ online: -Number.MAX_VALUE, offline: -(it.last_seen_ms ?? 0), unknown: -(it.last_seen_ms ?? 0), removed: null })[statusOf(it)],
  version: (it) => it.version,
  backlog: (it) => it.backlog,
};

/** @type {(a: string | number | null, b: string | number | null, direction: number) => number} */
function compare(a, b, direction) {
  if (a === null || b === null) return Number(a === null) - Number(b === null);
  return direction * (typeof a === "number" && typeof b === "number" ? a - b : collator.compare(String(a), String(b)));
}

/** @param {string} text */
const fold = (text) => text.normalize("NFC").toLowerCase();

/** @type {(member: Member, word: string) => boolean} */
function matches({ did, name, tags, version }, word) {
  if (word.startsWith("tag:")) return tags.includes(word.slice(4));
  const isDid = (name === null || word.length >= DID_PREFIX_MIN) && did.startsWith(word);
  return isDid || [name, version, ...tags].some((text) => text && fold(text).includes(word));
}

// In whole minutes, so that a row does not change while it is being read. The node's clock may be ahead.
/** @param {number} ms */
const ago = (ms) => (Date.now() - ms < 60_000 ? "just now" : `${duration(Date.now() - ms)} ago`);

/** @param {Member} member */
function statusCell(member) {
  const { since_ms, last_seen_ms } = member;
  const status = statusOf(member);
  const refusal = overlay.refused?.find(({ did }) => did === member.did);
  const seen = last_seen_ms === null ? "not seen yet" : `seen ${ago(last_seen_ms)}`;
  const [word, note] = {
    online: member.linked ? ["Online", ""] : ["Answers", `via a relay, ${member.online ? "just now" : ago(checkedMs)}`],
    offline: refusal ? ["Refused", refusal.error] : ["Offline", answerOf(member) === false ? `no answer; ${seen}` : seen],
    unknown: refusal ? ["Refused", refusal.error] : ["Unknown", seen],
    removed: ["Removed", ago(since_ms)],
  }[status];
  return [el("span", { class: `presence ${status}` }, word), " ", el("span", { class: "detail" }, note)];
}

/** @param {string[]} tags */
const chips = (tags) => tags.map((tag) => [el("span", { class: "tag" }, peerText(tag)), " "]);

/** @param {string} did */
const roleOf = (did) => (did === overlay.owner ? "owner" : overlay.admins.includes(did) ? "administrator" : "");

/** @param {Member} member */
function row(member) {
  const { did, name, tags, version, backlog, moved_name: moved } = member;
  const move = moved && [" ", el("span", { class: "warning" }, "now called ", peerText(moved)), " ",
    button("Accept", `the name ${moved}`, "acceptName", moved)];
  const opener = el("button", { type: "button", class: "link", "aria-haspopup": "dialog", "data-action": "member", "data-argument": did },
    name === null ? code(short(did)) : peerText(name));
  return el("tr", { "data-key": did, class: statusOf(member) },
    el("th", { scope: "row" }, opener, " ", el("span", { class: "detail" }, roleOf(did)), move, el("div", { class: "narrow-only" }, chips(tags))),
    el("td", { class: "wide-only" }, chips(tags)),
    el("td", {}, statusCell(member)),
    el("td", {}, version === null ? "–" : peerText(version)),
    el("td", { class: "number" }, backlog === null ? "–" : number(backlog)));
}

/** Draws the current page, and returns its position as text. */
function drawTable() {
  const words = fold(valueOf("member-search")).split(/\s+/).filter(Boolean);
  const [status, key] = [valueOf("member-status"), KEYS[order.column]];
  const found = othersIn(overlay, ownDid)
    .filter((it) => (status === "" || statusOf(it) === status) && words.every((word) => matches(it, word)))
    .sort((a, b) => compare(key(a), key(b), order.direction) || compare(a.name, b.name, 1) || (a.did < b.did ? -1 : 1));
  const last = Math.max(0, Math.ceil(found.length / PAGE_ROWS) - 1);
  page = Math.max(0, Math.min(page, last));
  const rows = found.slice(page * PAGE_ROWS, (page + 1) * PAGE_ROWS);
  update("member-rows", rows.map(row));
  byId("member-pages").hidden = last === 0;
  // A disabled button would lose the focus.
  byId("member-previous").setAttribute("aria-disabled", String(page === 0));
  byId("member-next").setAttribute("aria-disabled", String(page === last));
  const first = page * PAGE_ROWS + 1;
  const range = last > 0 ? `${number(first)}–${number(first + rows.length - 1)} of ${number(found.length)}`
    : found.length > 0 ? count(found.length, "result", "results") : words.length > 0 || status ? "No member matches." : "No members yet.";
  show("member-range", range);
  return range;
}

/** @type {(invitation: Invitation) => HTMLElement} */
const invitation = ({ id, name, state, expires_ms, uses, admitted, tags }) => item([
  el("p", {}, name && [peerText(name), " "], code(id), " ", chips(tags)),
  detail(`Admitted ${number(admitted.length)} of ${number(uses)}; `,
    state === "used" ? "used up" : expires_ms === 0 ? "closed by a restore or a removal"
      : [state === "open" ? "valid until " : "expired ", clock(expires_ms)]),
], [state === "open" && button("Revoke", `invitation ${id}`, "revokeInvitation", id)]);

/** @param {Overlay} overlay */
export const mayInvite = ({ role }) => role === "owner" || role === "admin";

/** @type {(latest: Overlay, own: string) => void} */
export function showMembers(latest, own) {
  overlay = latest;
  checkPresence(latest, own);
  const hasNoOverlay = !overlay.owner;
  const { online, offline, unknown, removed } = tally(othersIn(overlay, own));
  show("member-summary", hasNoOverlay
    ? [overlay.role === "open" ? "This node is in an open network, which has no member list. " : "This node is in no overlay. ", "To found a team, run ", command("stop"), " and ", command("start --team"), "."]
    : `${count(online + offline + unknown, "member", "members")} besides this node: ${number(online)} online, ${number(offline)} offline`
      + `${unknown > 0 ? `, ${number(unknown)} unknown` : ""}. ${number(removed)} removed.`);
  byId("member-list").hidden = hasNoOverlay;
  byId("invitations-section").hidden = !mayInvite(overlay);
  drawTable();
  const invitations = overlay.invitations.toReversed().sort((a, b) => Number(b.state === "open") - Number(a.state === "open"));
  show("invitations", list(invitations.slice(0, INVITATIONS_SHOWN).map(invitation), "This node has no invitations on record."),
    invitations.length > INVITATIONS_SHOWN && detail("Full list: ", command("member list")));
}

/**
 * The title and content of a member's dialog, and the changes that this node may make.
 * @param {string} did
 */
export function describeMember(did) {
  const member = othersIn(overlay, ownDid).find((it) => it.did === did);
  if (!member) throw new Error("This account is no longer listed.");
  const { name, state, since_ms, online, last_seen_ms } = member;
  const [isRemoved, isOwner] = [state === "removed", did === overlay.owner];
  const facts = [
    ["DID", code(did)],
    !isOwner && [isRemoved ? "Removed" : "Admitted", clock(since_ms)],
    ["Last seen", online ? "now" : last_seen_ms === null ? "not by this node" : clock(last_seen_ms)],
    !isRemoved && ["Diagnose", command(`doctor peer ${did}`)],
  ];
  return {
    title: name ?? short(did),
    content: el("dl", { class: "facts" }, facts.map((fact) => fact && el("div", {}, el("dt", {}, fact[0]), el("dd", {}, fact[1])))),
    tags: member.tags.filter((tag) => !member.local_tags?.includes(tag)),
    edits: mayInvite(overlay) && !isRemoved ? ["Rename", "Change tags", ...(isOwner ? [] : ["Replace machine"])] : [],
    change: mayInvite(overlay) && !isOwner && (isRemoved ? "Readmit" : "Remove from overlay"),
  };
}

/** Handles the table's controls from now on. They work on the last response, without a request. */
export function handleMemberControls() {
  /** @param {number} next */
  const turnTo = (next) => {
    page = next;
    // Only the user's own changes are announced.
    show("member-announcement", drawTable());
  };
  for (const id of ["member-search", "member-status"]) byId(id).addEventListener("input", () => turnTo(0));
  byId("member-previous").addEventListener("click", () => turnTo(page - 1));
  byId("member-next").addEventListener("click", () => turnTo(page + 1));
  const heads = [...byId("member-list").querySelectorAll("th")];
  for (const head of heads) {
    const { column = "" } = head.dataset;
    head.addEventListener("click", () => {
      order = { column, direction: order.column === column ? -order.direction : column === "backlog" ? -1 : 1 };
      for (const other of heads) other.removeAttribute("aria-sort");
      head.setAttribute("aria-sort", order.direction > 0 ? "ascending" : "descending");
      turnTo(0);
    });
  }
}
