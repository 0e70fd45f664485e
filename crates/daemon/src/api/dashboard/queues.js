// The outbox and the receive queue: depth, age, and what holds them up.
import { code, el, empty, show, table } from "./dom.js";
import { bytes, command, count, did, duration, number } from "./words.js";

/**
 * @typedef {{ messages: number, bytes: number, max_bytes: number }} Budget
 * @typedef {Budget & { oldest_age_ms: number }} Depth
 * @typedef {{ to: string, messages: number, oldest_age_ms: number, problem: string | null }} Backlog
 * @typedef {object} Delivery
 * @property {{ error: string, message: string } | null} failed
 * @property {Depth} outbox
 * @property {Backlog[]} destinations
 * @property {Depth} queue
 * @property {number} leased
 * @property {number} parked
 * @property {{ name: string, queue: Budget, outbox: Budget, problem: string | null, blocked_senders: string[] }[]} apps
 * @property {string[]} blocked_undeclared
 * @property {string[]} blocked_senders
 * @property {Record<string, number>} counters
 */

const SHOWN = 8;

/** @param {unknown[]} children */
const warning = (...children) => el("p", { class: "bad" }, children);

/** @param {unknown[]} items */
const more = (items) => items.length > SHOWN && ` and ${number(items.length - SHOWN)} more`;

/** @type {(budgets: Budget[], field: keyof Budget) => string} */
const total = (budgets, field) => bytes(budgets.reduce((sum, it) => sum + it[field], 0));

/**
 * The node's depth counts the applications' messages, but not their budgets.
 * @type {(name: string, depth: Depth, apps: Budget[]) => string[]}
 */
const row = (name, depth, apps) => [
  name,
  number(depth.messages),
  depth.messages > 0 ? duration(depth.oldest_age_ms) : "–",
  `${total([depth, ...apps], "bytes")} of ${total([depth, ...apps], "max_bytes")}`,
];

/** @param {Delivery} delivery */
function warnings({ blocked_senders: blocked, parked, counters }) {
  const senders = blocked.slice(0, SHOWN).map((it, at) => [at > 0 && ", ", did(it)]);
  return [
    blocked.length > 0 && warning("The receive queue is full for ", senders, more(blocked),
      ". The Queues view shows which application needs a consumer."),
    parked > 0 && warning(`${count(parked, "message is", "messages are")} parked: `,
      command("queue list --parked"), "."),
    counters.restore_gaps > 0 && warning("Messages delivered after the restored backup are missing: ",
      command("doctor"), "."),
  ];
}

/** @param {Backlog[]} destinations */
function pending(destinations) {
  const rows = destinations.slice(0, SHOWN).map((it) =>
    [[did(it.to), " ", it.problem && code(it.problem)], number(it.messages), duration(it.oldest_age_ms)]);
  return rows.length > 0 && [
    el("h3", {}, "Waiting for delivery"),
    table("Pending messages by destination", ["Destination", "#Messages", "#Oldest"], rows),
    more(destinations),
  ];
}

/** @param {Delivery | null} delivery */
export function showQueues(delivery) {
  if (!delivery) {
    show("queues", empty("This node has no queue store."));
  } else if (delivery.failed) {
    show("queues", warning(code(delivery.failed.error), ": ", delivery.failed.message));
  } else {
    const rows = [row("Outbox", delivery.outbox, delivery.apps.map((it) => it.outbox)),
      row("Receive queue", delivery.queue, delivery.apps.map((it) => it.queue))];
    show("queues", table("Queue depths", ["Queue", "#Messages", "#Oldest", "#Budget used"], rows),
      warnings(delivery), pending(delivery.destinations));
  }
}
