// The Node.js client and a new program beside a release's daemons, which mixed.py has started in the working directory.
import assert from "node:assert/strict";

const [entry, program, ticketOfReplacedNode] = process.argv.slice(2);
/** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
const { open } = await import(entry);
const [hub, ann, lone] = await Promise.all(["hub", "ann", "lone"].map((home) => open(home, { program, start: false })));

await assert.rejects(lone.join(ticketOfReplacedNode), { code: "link/other_signer" });
assert.equal((await ann.send("hub", "hello", { waitMs: 60_000 })).state, "delivered");
const message = await hub.receive({ from: "ann" });
assert.equal(message?.text(), "hello");
await message?.ack();
await hub.consume((request) => request.text().toUpperCase(), { count: 1, idleTimeoutMs: 60_000 });
assert.equal((await ann.request("hub", "ping", { timeoutMs: 60_000 })).text(), "PING");
assert.equal((await ann.joinGroup("lunch", { name: "food" })).name, "food");
if (!(await ann.status()).version) await assert.rejects(ann.live("pose").listen().ready, /the daemon is older/);
await Promise.all([hub, ann, lone].map((node) => node.close()));
