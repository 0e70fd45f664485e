// Bounds near their limit first; those that are hardly used are a number.
import { code, el, show, svg } from "./dom.js";
import { command, count, mib, percent } from "./words.js";

const NEAR = 0.8;
const SHOWN = 5;

/** What the limits of replay protection count. The other limits have plain names. */
const LABELS = {
  replay_receiver_streams: "Incoming streams",
  replay_sender_streams: "Outgoing streams",
  replay_slots: "Connections tracked",
  replay_slot_pool: "Streams shared by all connections",
  replay_inbox_share: "Streams opened by mail",
  replay_own_share: "Streams without a connection (unused by a node)",
  replay_leaf_share: "Streams opened by leaves",
  replay_custody: "Mail being received",
  replay_link_local_streams: "Link-local streams per connection",
  replay_delegating_namespaces: "Link-local namespaces",
  replay_fork_log: "Evidence of conflicting messages",
  replay_pending: "Changes waiting to be saved",
};

const label = (name) => LABELS[name] ?? (name.startsWith("replay_quota_") && "Streams tracked for rate limits");

const part = (value, limit) => (limit > 0 ? Math.min(value / limit, 1) : 0);

function bar({ current, high_water, limit }) {
  const now = part(current, limit) * 100;
  const high = part(high_water, limit) * 100;
  return svg("svg", { viewBox: "0 0 100 6", preserveAspectRatio: "none", class: "bar", "aria-hidden": "true" },
    svg("rect", { class: "room", width: 100, height: 6 }),
    svg("rect", { class: "high", width: high.toFixed(2), height: 6 }),
    svg("rect", { class: "now", width: now.toFixed(2), height: 6 }));
}

function row(bound) {
  const { name, current, limit, high_water, unit, at_limit } = bound;
  const near = part(current, limit) >= NEAR;
  const was = part(high_water, limit) >= NEAR;
  const words = `${mib(current, unit)} of ${mib(limit, unit)}${unit === "bytes" ? "" : ` ${unit}`}, ${percent(part(current, limit))}; `
    + `peak ${percent(part(high_water, limit))}`;
  return el("li", { class: near ? "near" : was && "was" }, el("p", {}, label(name) && `${label(name)} `, code(name)), bar(bound), el("p", {}, words),
    el("p", {}, (near || was) && el("strong", {}, near ? "Nearly full. " : "Was nearly full. "), `At the limit: ${at_limit}.`));
}

export function showBounds(all, harmless, delivery) {
  // A healthy node fills the bounds that refuse nothing.
  const bounds = all.filter((bound) => !harmless.includes(bound.name));
  // A sender's share fills before the whole budget does.
  const blocked = delivery?.blocked_senders.length > 0;
  const fill = (bound) => Math.max(part(bound.current, bound.limit), part(bound.high_water, bound.limit) * 0.99);
  const sorted = [...bounds].sort((a, b) => fill(b) - fill(a));
  const near = sorted.filter((bound) => fill(bound) >= NEAR * 0.99);
  const shown = sorted.slice(0, Math.max(near.length, SHOWN));
  const rest = all.length - shown.length;
  show("bounds",
    blocked && el("p", { class: "bad" }, "A sender has filled its share of ", code("queue.max_bytes"), "."),
    (!blocked || near.length > 0) && el("p", {}, near.length === 0 ? "No limit has been approached since the node started." : `${count(near.length, "limit is or was", "limits are or were")} nearly reached.`),
    el("ul", { class: "bounds" }, shown.map(row)),
    rest > 0 && el("p", { class: "empty" }, `${count(rest, "more limit", "more limits")}: `, command("bounds"), "."));
}
