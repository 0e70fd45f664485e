// Who and where the node is, and its links with their lanes.
import { code, el, empty, show } from "./dom.js";
import { bytes, clock, command, did, duration, number } from "./words.js";

const LEAVES_SHOWN = 20;

function tally(items, word) {
  const counts = new Map();
  for (const item of items) counts.set(word(item), (counts.get(word(item)) ?? 0) + 1);
  return [...counts];
}

// A leaf may be a browser, which hides its address and so appears to be behind a NAT even on this machine.
const pathOf = ({ path }, isLeaf) => (isLeaf && path === "direct through a NAT" ? "direct" : path);

function linksInWords({ links, leaves }) {
  const up = links.filter((link) => link.up), leafDids = new Set(leaves);
  if (up.length === 0) return links.length === 0 ? "none" : "none yet";
  const kinds = tally(up, (link) => pathOf(link, leafDids.has(link.peer)) ?? "of unknown type")
    .map(([path, of]) => `${of} ${path}`);
  const quiet = up.filter((link) => link.disturbed).length;
  return [...kinds, ...(quiet > 0 ? [`${quiet} of them silent`] : [])].join(", ");
}

function storeInWords({ store, references_failed, groups_failed, mail_failed, delivery }) {
  const wrong = [store.error && `${store.error.message} (${store.error.error})`, references_failed && `references: ${references_failed}`,
    groups_failed && `groups: ${groups_failed}`, mail_failed && `mail: ${mail_failed}`, delivery?.failed?.message].filter(Boolean);
  const words = `${store.kind}, ${store.state}`;
  return store.state === "durable" && wrong.length === 0 ? words
    : el("strong", { class: "bad" }, [words, ...wrong].join("; "));
}

export function showNode(status) {
  const refused = Object.values(status.api_refused).reduce((sum, of) => sum + of, 0);
  const said = [
    ["DID", el("code", { class: "long" }, status.did)],
    ["Public key", el("code", { class: "long" }, status.did_key)],
    ["Network", String(status.network)],
    ["Listens at", status.url ? el("code", { class: "long" }, status.url) : "no address"],
    ["Uptime", duration(status.uptime_ms)],
    ["Links", linksInWords(status)],
    ["Replay store", storeInWords(status)],
    ["Signing key valid until", clock(status.delegation_ends_ms)],
    ["Home", el("code", { class: "long" }, status.home)],
    ...status.ice_servers.map((it) => ["STUN or TURN server", [code(it.url), ` ${it.state}`, it.error && ` (${it.error})`]]),
    ["Refused API calls", number(refused)],
  ];
  show("node", said.map(([term, words]) => el("div", {}, el("dt", {}, term), el("dd", {}, words))));
}

const cells = (kind, texts) => texts.map((text) => el(kind, { scope: kind === "th" && "col", class: "number" }, text));

function lane(of) {
  const busy = of.queued > 0 || of.in_flight > 0 || of.untaken > 0;
  const queued = of.queued > 0 ? `${number(of.queued)} (${bytes(of.queued_bytes)})` : "0";
  return el("tr", { class: busy && "busy" }, el("th", { scope: "row" }, of.class),
    cells("td", [queued, number(of.in_flight), number(of.credit), number(of.sent), number(of.received)]));
}

function link(of, isLeaf) {
  const about = [isLeaf && "leaf", of.up ? pathOf(of, isLeaf) ?? "unknown path" : "connecting or closing",
    of.round_trip_ms !== null && `round trip ${of.round_trip_ms} ms`,
    of.dialed_url ? "outgoing" : "incoming", of.disturbed && "silent"].filter(Boolean).join(", ");
  return el("tbody", { class: of.disturbed && "disturbed" },
    el("tr", { class: "of" }, el("th", { scope: "rowgroup", colspan: 6 }, did(of.peer), ` ${about}`)), of.lanes.map(lane));
}

export function showLinks({ links, peers, leaves }) {
  const isLeaf = new Set(leaves);
  const queued = (it) => it.lanes.reduce((sum, lane) => sum + lane.queued, 0);
  const toLeaves = links.filter((it) => isLeaf.has(it.peer)).sort((a, b) => b.disturbed - a.disturbed || queued(b) - queued(a));
  const waiting = peers.filter((peer) => peer.state !== "linked");
  const notLinked = waiting.map((peer) => el("p", { class: "missing" }, code(peer.url), peer.state === "dialing" ? " is being dialled" : " is not linked; waiting to retry",
    peer.error && [": ", peer.error.message, " (", code(peer.error.error), ")"]));
  if (links.length === 0) {
    show("links", empty("No links. Add a peer with ", command("peer add URL"), "."), notLinked);
    return;
  }
  show("links", el("table", { class: "lanes" },
    el("caption", { class: "heard" }, "Lanes of each link"),
    el("thead", {}, el("tr", {}, el("th", { scope: "col" }, "Lane"),
      cells("th", ["Queued", "In flight", "Credit", "Sent", "Received"]))),
    links.filter((it) => !isLeaf.has(it.peer)).map((it) => link(it, false)), toLeaves.slice(0, LEAVES_SHOWN).map((it) => link(it, true))),
  toLeaves.length > LEAVES_SHOWN && empty(`${number(toLeaves.length - LEAVES_SHOWN)} more links to leaves; silent and busy ones are listed first.`), notLinked);
}
