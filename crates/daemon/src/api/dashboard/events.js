// The latest events, newest first. Many admissions in one stream are one line.
import { code, el, empty, show } from "./dom.js";
import { bytes, clock, count, did, number } from "./words.js";

const KEPT = 60;

const kept = [];

// network:origin>destination/class
function stream(text) {
  const [, origin, , of] = text.match(/^\d+:([0-9a-f]+)>([0-9a-f]+)\/(.+)$/) ?? [];
  return origin ? ["from ", did(origin), ` (${of})`] : code(text);
}

const WORDS = {
  link_up: (it) => ["Link to ", did(it.peer), " is up"],
  link_down: (it) => ["Link to ", did(it.peer), ` closed: ${it.reason}`],
  admitted: (it, times) => [`Admitted ${times > 1 ? `${number(times)} transactions` : "a transaction"} (${it.verdict}) `, stream(it.stream)],
  refused: (it, times) => [`Refused ${count(times, "frame", "frames")} on the link to `, did(it.peer), ` (${it.class}): `, code(it.error)],
  unreachable: (it, times) => [did(it.reporter), ` found no way for ${count(times, "message", "messages")}, as when a destination is offline: `, code(it.error)],
  send_progress: (it) => [`Send ${it.send}: ${bytes(it.placed_bytes)} of ${bytes(it.total_bytes)} sent`],
  mail_waits: (it) => ["Mail from ", did(it.origin), " arrived"],
  mail_lost: (it) => ["Mail from ", did(it.origin), " can no longer be admitted: ", code(it.error)],
  mail_ended: (it) => ["Mail for ", did(it.destination), ` was ${it.outcome}, according to `, did(it.by)],
  mail_holds: (it) => [`Holding ${count(it.mails, "mail", "mails")} for `, did(it.owner)],
  mail_holders: (it) => [`This node has ${count(it.holders.length, "mail holder", "mail holders")}`],
  store_failed: (it) => ["The store failed: ", code(it.error), ` ${it.message}`],
  missed: (it) => [`${count(it.count, "event", "events")} skipped, because they came too fast`],
  unseen: () => ["Events were not recorded while this page was in the background"],
};

const BAD = new Set(["store_failed", "mail_lost"]);

// What makes two events one line.
function kind(event) {
  switch (event.event) {
    case "admitted": return `${event.stream} ${event.verdict}`;
    case "refused": return `${event.peer} ${event.class} ${event.error}`;
    case "unreachable": return `${event.reporter} ${event.error}`;
    case "send_progress": return `send ${event.send}`;
    case "unseen": return "unseen";
    default: return null;
  }
}

export function handleEvent(event) {
  if (event.event === "watching") return;
  const same = kind(event);
  const last = kept[0];
  if (last && same !== null && last.same === same) {
    Object.assign(last, { event, times: last.times + 1, at: Date.now() });
    return;
  }
  kept.unshift({ event, same, times: 1, at: Date.now() });
  kept.length = Math.min(kept.length, KEPT);
}

export function showEvents() {
  if (kept.length === 0) {
    show("events", el("li", {}, empty("Nothing has happened since this page was opened.")));
    return;
  }
  show("events", kept.map(({ event, times, at }) => el("li", { class: BAD.has(event.event) && "bad" },
    clock(at), el("span", {}, WORDS[event.event]?.(event, times) ?? JSON.stringify(event)))));
}
