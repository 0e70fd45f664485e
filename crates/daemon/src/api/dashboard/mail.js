// Mail that waits, and why; mail of this node's that others hold; mail that this node holds for others.
import { el, empty, show, table } from "./dom.js";
import { bytes, clock, command, count, did, number } from "./words.js";

const SHOWN = 8;

const first = (rows) => rows.slice(0, SHOWN);

const more = (rows) => rows.length > SHOWN && empty(`and ${number(rows.length - SHOWN)} more`);

function waiting({ waiting, custody, custody_max, fetched, full_until_ms, holders }) {
  const why = [];
  if (fetched > 0) {
    why.push(`${count(fetched, "fetched message is", "fetched messages are")} waiting for a free slot`);
    if (full_until_ms !== null) why.push(" until ", clock(full_until_ms), " at the latest");
    why.push(". ");
  }
  const open = holders.filter((it) => !it.drained).length;
  if (open > 0) why.push(`${count(open, "holder", "holders")} may have more mail. `);
  if (waiting.length > 0) why.push("Read it with ", command("recv"), ".");
  return [
    el("h3", {}, "For this node"),
    el("p", {}, `${number(custody)} of ${number(custody_max)} slots are in use for fetched mail. `, why),
    waiting.length === 0 ? empty("No mail is waiting.") : table("Unread mail", ["From", "Held since", "Holder", "#Size"],
      first(waiting).map((it) => [did(it.origin), clock(it.held_ms), did(it.holder), bytes(it.bytes)])),
    more(waiting),
  ];
}

function sent({ held, sending }) {
  const until = (by) => clock(Math.max(...by.map((it) => it.until_ms)));
  return [
    el("h3", {}, "Sent by this node"),
    sending > 0 && el("p", {}, `${count(sending, "message is", "messages are")} not yet delivered or held.`),
    held.length === 0 ? empty("None is being held.") : table("Sent mail that other nodes hold", ["For", "Held by", "Until"],
      first(held).map((it) => [did(it.destination), it.by.map((by) => [did(by.did), " "]), until(it.by)])),
    more(held),
  ];
}

function keeping({ inboxes, holders }) {
  return [
    el("h3", {}, "Held here for offline nodes"),
    inboxes.length === 0 ? empty("None.") : table("Inboxes that this node holds", ["Recipient", "#Messages"],
      first(inboxes).map((it) => [did(it.owner), number(it.mails)])),
    more(inboxes),
    el("p", {}, holders.length === 0 ? "No other node can hold mail for this one." : ["While this node is offline, its mail is held by ",
      holders.map((it, at) => [at > 0 && ", ", did(it.did)]), "."]),
  ];
}

export function showMail(inbox) {
  if (!inbox.has_store || inbox.failed) {
    show("mail", el("p", { class: "bad" }, inbox.failed ? `The mail store failed: ${inbox.failed}` : "This node has no mail store."));
    return;
  }
  show("mail", waiting(inbox), sent(inbox), keeping(inbox));
}
