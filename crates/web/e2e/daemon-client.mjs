// The packed entry `overlane/node` against real daemons. `scripts/wasm node` runs this.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Sends } from "../../../clients/javascript/daemon/sends.js";
import { OverlaneError } from "../../../clients/javascript/errors.js";
import { testLive } from "./daemon-live.mjs";
import { testObjects } from "./daemon-objects.mjs";
import { testStreams } from "./daemon-streams.mjs";
import { readGuide } from "./guides.mjs";

/** @import { Message, OverlaneNode } from "../../../clients/javascript/daemon/index.js" */
/** @import { OverlaneNode as TabNode } from "../../../clients/javascript/index.js" */

const BINARY = Uint8Array.from({ length: 256 }, (_, n) => n);
const AWKWARD = 'a+b &c=%41 "é"';
const LIMIT = { timeout: 120_000 };

const root = mkdtempSync(join(tmpdir(), "overlane-"));
after(() => rmSync(root, { recursive: true }));

/** @type {(program: string, ...args: string[]) => Promise<string>} */
const run = async (program, ...args) => (await promisify(execFile)(program, args, { cwd: root }).catch((it) => assert.fail(it.message + it.stdout))).stdout;

const installed = join(root, "node_modules/overlane");
mkdirSync(installed, { recursive: true });
await run("tar", "-xzf", String(process.env.TARBALL), "--strip-components=1", "-C", installed);
writeFileSync(join(root, "entry.mjs"), 'export * from "overlane/node";');
/** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
const { open } = await import(join(root, "entry.mjs"));

/**
 * Type-checks only while the client has a tab's signatures, apart from the differences that the manual lists.
 * @typedef {"joinGroup" | "group" | "groups" | "table" | "exportIdentity" | "fetch" | "events" | "connect" | "leave" | "receipt" | "status" | "sendBatch"} Different
 * @typedef {"receive" | "messages" | "queue" | "inspect" | "consume"} WithoutMail
 * @type {(node: OverlaneNode) => Omit<TabNode, Different | WithoutMail> & Record<WithoutMail, Function>}
 */
export const sameShape = (node) => node;

/** @param {string} home */
async function daemon(home) {
  await run("overlane", "--home", home, "init", "--if-missing", "--listen", "127.0.0.1:0");
  const child = spawn("overlane", ["--home", home, "--json", "run"], { stdio: ["ignore", "pipe", "inherit"] });
  const exited = once(child, "exit");
  await once(child.stdout, "data");
  const stat = `/proc/${child.pid}/stat`;
  return async (/** @type {NodeJS.Signals} */ signal) => {
    child.kill(signal);
    if (signal !== "SIGSTOP") return exited;
    // Its other threads go on answering until one of them has taken the signal.
    while (existsSync(stat) && !readFileSync(stat, "utf8").includes(") T ")) await sleep(1);
    return [];
  };
}

/** @param {AsyncGenerator<Message, void, void>} messages */
const next = async (messages) => (await messages.next()).value ?? assert.fail("the messages ended");

test("a new home saves no ephemeral port", LIMIT, async () => {
  const home = join(root, "port");
  await (await open(home)).close();
  const [, port] = readFileSync(join(home, "config.toml"), "utf8").match(/^listen = "127.0.0.1:(\d+)"/m) ?? [];
  assert.ok(Number(port) >= 1024 && Number(port) < 32768, port);
});

test("no setting is on the daemon's command line", LIMIT, async (context) => {
  const home = join(root, "settings");
  const node = await open(home, { settings: { "outbox.max_bytes": "7654321" } });
  context.after(() => node.close());
  assert.match(await run("overlane", "--home", home, "status", "--json"), /7654321/);
  const lines = (await run("ps", "-eww", "-o", "args")).split("\n").filter((line) => line.includes(home));
  assert.equal(lines.length, 1);
  assert.doesNotMatch(lines.join(), /7654321/);
});

test("a node is closed unless opened, and refuses an option that its daemon contradicts", LIMIT, async (context) => {
  const [hub, ann] = await Promise.all([open(join(root, "opened"), { open: true }), open(join(root, "closed"))]);
  context.after(() => Promise.all([hub.close(), ann.close()]));
  await assert.rejects(ann.join(await hub.invite()), { code: "overlay/closed" });
  await assert.rejects(open(join(root, "closed"), { open: true }), { code: "overlay/closed" });
  await assert.rejects(open(join(root, "opened"), { team: true }), { code: "overlay/not_private" });
});

test("the manual's example runs, and the declarations check it", LIMIT, async () => {
  const [, example] = readFileSync("docs/reference/clients.md", "utf8").match(/```js\n(.*?)```/s) ?? [];
  writeFileSync(join(root, "example.mjs"), example);
  assert.equal(await run(process.execPath, "example.mjs"), "hello\n");
  // An expected error fails the check if the types have decayed to `any`.
  writeFileSync(join(root, "example.mts"), `${example}
    // @ts-expect-error
    node.send("self", 7);
    // @ts-expect-error
    const state: number = (await node.outcome("id")).state;
    // @ts-expect-error
    (await node.receive()).txt();`);
  await run("tsc", "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", "nodenext", "example.mts");
});

test("byte streams", LIMIT, (context) => testStreams(context, root, open));
test("live messages", LIMIT, (context) => testLive(context, root, daemon));

test("remote objects", LIMIT, (context) => testObjects(context, root, run, daemon));

test("two nodes exchange messages and requests", LIMIT, async (t) => {
  // The second path is too long for a socket address.
  const [ann, ben] = await Promise.all([open(join(root, "a"), { private: true }), open(join(root, "b".repeat(110)))]);
  t.after(() => Promise.all([ann.close(), ben.close()]));
  assert.ok(await ann.invite({ uses: 2 }));
  const ticket = await ann.invite({ name: "ben", tags: ["east", "pumps"] });
  assert.equal(await ben.join(ticket), ann.did);
  assert.deepEqual((await ann.members()).map(({ did, name, tags }) => [did, name, tags]), [[ben.did, "ben", ["east", "pumps"]]]);
  assert.deepEqual(await ann.contacts(), []);
  await ben.addContact("ann", ann.did);
  assert.deepEqual([ann.created, await ben.contacts()], [true, [{ did: ann.did, name: "ann", blocked: false }]]);

  const options = { key: AWKWARD, headers: { note: AWKWARD } }, reused = BINARY.slice();
  const sending = Promise.all([ann.send(ben.did, reused, options), ann.send(ben.did, new File(["\ufeffé"], "a.txt"))]);
  reused.fill(0);
  const [repeat, , last] = await ann.sendBatch(ben.did, [{ body: BINARY, ...options }, { body: "" }, { body: BINARY }]);
  assert.equal(repeat.id, (await sending)[0].id);
  assert.equal((await ann.outcome(last.id)).state, "delivered");
  assert.deepEqual((await ben.inspect(last.id))?.body, BINARY);

  await assert.rejects(async () => {
    for await (const message of ben.messages()) throw new Error(message.fromName);
  }, { message: "ann" });
  const messages = ben.messages({ from: "ann", prefetch: 4 });
  const first = await next(messages);
  assert.deepEqual([first.body, first.headers, first.attempt], [BINARY, options.headers, 2]);
  await first.ack();
  await (await next(messages)).nack({ delayMs: 10, reason: AWKWARD });
  const retried = await next(messages);
  assert.deepEqual([retried.text(), retried.fileName, retried.reason], ["\ufeffé", "a.txt", AWKWARD]);
  await retried.ack();
  await messages.return();
  const [empty, binary] = [await ben.receive(), await ben.receive({ leaseMs: 60_000 })];
  assert.deepEqual([empty.text(), empty.attempt, binary.body, await binary.extend(60_000)], ["", 1, BINARY, true]);
  await ben.ack([empty.id, binary.id]);
  assert.deepEqual([(await ben.usage()).queue.messages, await ben.queue()], [0, []]);

  const served = ann.receive().then((request) => request.reply(request.body.reverse(), { headers: request.headers }));
  const reply = await ben.request("ann", BINARY, { headers: options.headers, timeoutMs: 60_000 });
  assert.deepEqual([reply.body, reply.headers, await served], [BINARY.toReversed(), options.headers, undefined]);

  const { id } = await ann.send("ab".repeat(20), "never");
  assert.deepEqual((await ann.outbox({ to: "ab".repeat(20) })).map((it) => [it.id, it.bytes, it.final]), [[id, 5, false]]);
  await assert.rejects(ann.cancel(""), { code: "delivery/bad_id" });
  assert.match((await ann.cancel(id)).state, /^cancelled/);
  await assert.rejects(ann.request(ben.did, "", { timeoutMs: 60_000 }), { code: "request/no_consumer" });
  await assert.rejects(ann.join("nonsense"), { code: "ticket/malformed", fault: "usage" });
  await assert.rejects(ann.receive({ signal: AbortSignal.timeout(50) }), { name: "TimeoutError" });

  const waiting = ann.messages().next();
  await ann.close();
  assert.deepEqual([(await waiting).done, await ann.closed], [true, undefined]);
  await assert.rejects(ann.send("self", ""), { code: "node/closed" });
  assert.equal(await ben.join(ticket), ann.did);
});

test("a loop outlasts restarts of the daemon", LIMIT, async (t) => {
  const home = join(root, "restarted");
  let stop = await daemon(home);
  const node = await open(home), messages = node.messages();
  t.after(() => node.close().then(() => stop("SIGTERM")));
  for (const signal of /** @type {const} */ (["SIGTERM", "SIGKILL"])) {
    await node.sendBatch("self", [{ body: "held" }, { body: "prefetched" }]);
    const held = await next(messages);
    assert.equal(held.text(), "held");
    await stop(signal);
    await assert.rejects(node.send("self", "refused"), { code: "api/not_running" });
    const acked = held.ack();
    stop = await daemon(home);
    await acked;
    const prefetched = await next(messages);
    assert.equal(prefetched.text(), "prefetched");
    await prefetched.ack();
  }
  assert.equal((await node.usage()).queue.messages, 0);
});

test("a missing daemon is reported", LIMIT, async (t) => {
  const home = join(root, "missing");
  await assert.rejects(open(home, { start: false }), { code: "api/not_running" });
  await assert.rejects(open(home, { program: join(root, "absent") }), /cannot run/);
  const node = await open(home);
  t.after(() => node.close());
  await Promise.all([assert.rejects(node.receive(), { code: "api/not_running" }), run("overlane", "--home", home, "stop")]);
  assert.equal((await node.closed)?.code, "api/not_running");
});

test("a started daemon ends with its process", LIMIT, async () => {
  for (const end of ["", 'process.kill(process.pid, "SIGTERM")', 'process.kill(process.pid, "SIGKILL")']) {
    const script = `import { open } from "overlane/node"; console.log((await open("owned")).network); ${end}`;
    // The daemon shares standard error, so this also waits for its exit.
    const { stdout } = await promisify(execFile)(process.execPath, ["--input-type=module", "-e", script], { cwd: root }).catch((it) => it);
    assert.equal(stdout, "1\n");
    await assert.rejects(open(join(root, "owned"), { start: false }), { code: "api/not_running" });
  }
});

test("the guide's shop runs", LIMIT, async (t) => {
  const guide = readGuide("node.md");
  for (const [, name, source] of guide.matchAll(/```js\n\/\/ (\S+)\n(.*?)```/gs)) writeFileSync(join(root, name), source);
  const start = async (/** @type {string} */ name) => {
    const child = spawn(process.execPath, [name], { cwd: root, env: { ...process.env, PORT: "0" }, stdio: ["ignore", "pipe", "inherit"] });
    t.after(() => child.kill("SIGKILL"));
    const [line] = await once(child.stdout, "data");
    return { line: String(line).trim(), stop: async () => assert.deepEqual(await (child.kill(), once(child, "exit")), [0, null]) };
  };
  const web = await start("web.mjs"), node = await open(join(root, "shop"), { start: false });
  const order = async () => (await fetch(web.line, { method: "POST", body: "tea", headers: { "idempotency-key": "7" } })).text();
  const id = await order();
  assert.equal(await order(), id);
  await (await node.receive()).nack({ park: true, reason: "bad" });
  await node.close();
  assert.equal(await run(process.execPath, "parked.mjs"), `${id} bad\n1 retried\n`);
  const worker = await start("worker.mjs");
  const get = (/** @type {string} */ id) => fetch(`${web.line}/${id}`).then(async (response) => `${response.status} ${await response.text()}`);
  while ((await get(id)) !== "200 tea");
  while ((await get("unknown")) !== "404 request/failed");
  await web.stop();
  await worker.stop();
  await assert.rejects(open(join(root, "shop"), { start: false }), { code: "api/not_running" });
});

test("the guide's group and file examples run, and the declarations check them", LIMIT, async () => {
  const guide = readGuide("node.md");
  const [prices, cursor, catalogue] = ["prices", "cursor", "catalogue"].map((name) => guide.split(`// ${name}.mjs\n`)[1].split("```")[0]);
  const evaluate = (/** @type {string} */ source) => run(process.execPath, "--input-type=module", "-e", source);
  assert.equal(await evaluate(prices), "green tea: 4.50\n0 left\n");
  assert.equal(await evaluate(prices), "green tea: 4.50\n0 left\n");
  assert.deepEqual([await evaluate(cursor), await evaluate(cursor)], ["2 new, 0 missed\n", "0 new, 0 missed\n"]);
  assert.equal(await evaluate(catalogue), "green tea\n");
  writeFileSync(join(root, "prices.mts"), `${prices}
    // @ts-expect-error
    prices.subscribe("late", { from: "later" });
    // @ts-expect-error
    const size: string = (await till.fetch(ticket)).size;`);
  await run("tsc", "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", "nodenext", "prices.mts");
});

test("a member joins from a point, reads the latest values and limits what it keeps", LIMIT, async (t) => {
  const [owner, member] = await Promise.all([open(join(root, "owner")), open(join(root, "member"))]);
  t.after(() => Promise.all([owner.close(), member.close()]));
  await member.join(await owner.invite());
  const group = await owner.createGroup("values"), texts = (/** @type {{ text(): string }[]} */ posts) => posts.map((post) => post.text());
  await group.postBatch(["1", "2", "3"]);
  const ticket = await group.invite(member.did, { history: true });
  await assert.rejects(member.joinGroup(ticket, { from: "now", last: 2 }), TypeError);
  await assert.rejects(member.joinGroup(ticket, { from: new Date(NaN) }), RangeError);
  const joined = await member.joinGroup(ticket, { last: 2 });
  assert.deepEqual(texts((await joined.readAfter()).posts), ["2", "3"]);
  assert.deepEqual(texts((await group.readAfter(undefined, { from: "last" })).posts), ["3"]);
  await group.subscribe("latest", { from: "last" });
  assert.equal((await owner.receive({ namespace: "latest" })).text(), "3");

  const { posts, cursor } = await group.readAfter(undefined, { from: "now" }), usual = await group.retention();
  assert.deepEqual([posts, await group.setRetention({ posts: 256, keepLatest: true })], [[], { ...usual, keepPosts: 256, keepLatest: true }]);
  await group.postBatch(Array.from({ length: 258 }, (_, number) => `new ${number}`));
  const page = await group.readAfter(cursor, { limit: 1 });
  assert.deepEqual([texts(page.posts), page.missed, page.more], [["new 2"], 2, true]);
  await assert.rejects(group.setRetention({ keepMs: Infinity }), RangeError);
  assert.deepEqual(await group.setRetention({ reset: true }), usual);

  await owner.close();
  const bodies = Array.from({ length: 130 }, (_, number) => `offline ${number}`), ids = await joined.postBatch(bodies);
  const unsent = await joined.unsent();
  assert.deepEqual([texts(unsent), unsent.map((post) => post.id)], [bodies, ids]);
});

test("options follow the command line, and a slow loop leaves the backlog to others", LIMIT, async (t) => {
  const node = await open(join(root, "options"));
  t.after(() => node.close());
  await assert.rejects(node.send("self", "lost", /** @type {object} */ ({ ttl: 5 })), /^TypeError: send\(\) has no option "ttl"/);
  const sent = await node.send("self", "pay", { id: "k" });
  assert.equal((await node.sendBatch("self", [{ body: "pay", id: "k" }, { body: "next" }]))[0].id, sent.id);
  assert.equal((await node.send("ab".repeat(20), "never", { waitMs: 10 })).final, false);
  await assert.rejects(node.consume(() => {}, { concurrency: 0 }), RangeError);
  await assert.rejects(node.consume(() => {}, { from: "nobody" }), { code: "api/bad_destination" });
  const first = await next(node.messages());
  await assert.rejects(first.reply("not a request"), { code: "request/not_waiting" });
  await (await node.receive()).nack({ unread: true });
  assert.deepEqual((await node.queue()).map(({ failures }) => failures), [0]);
});

test("a worker acknowledges prefetched messages together", LIMIT, async (context) => {
  const node = await open(join(root, "prefetching"));
  context.after(() => node.close());
  await node.sendBatch("self", ["0", "1", "2", "3", "4"].map((body) => ({ body })));
  /** @type {number[]} */
  const queued = [];
  const handler = async () => void queued.push((await node.usage()).queue.messages);
  await (await node.consume(handler, { prefetch: 10, count: 4 })).wait();
  assert.deepEqual(queued.slice(0, 3), [5, 5, 5]);
  await (await node.consume(handler, { idleTimeoutMs: 0 })).wait();
  assert.deepEqual([queued.slice(4), await node.queue()], [[1], []]);
});

test("an idle worker knows that its last message is acknowledged", LIMIT, async (context) => {
  const home = join(root, "idle"), warn = context.mock.method(console, "warn", () => {});
  const stop = await daemon(home), node = await open(home);
  await node.send("self", "last");
  // The polls take the message, acknowledge it, and wait for the next one.
  let polls = 0, setIdle = () => {};
  const isIdle = new Promise((resolve) => (setIdle = () => resolve(undefined)));
  const onRequest = (/** @type {any} */ { request }) => {
    if (request.path.startsWith("/v1/receive") && ++polls === 3) setIdle();
  };
  subscribe("http.client.request.start", onRequest);
  const consumer = await node.consume(() => {});
  await isIdle;
  unsubscribe("http.client.request.start", onRequest);
  await stop("SIGKILL");
  await consumer.stop();
  await node.close();
  assert.doesNotMatch(warn.mock.calls.map((call) => call.arguments).join(), /not settled/);
});

test("a handler settles its own message, and closes its node", LIMIT, async (t) => {
  const node = await open(join(root, "closing"));
  await node.send("self", "job");
  let attempts = 0;
  await node.consume((message) => (++attempts === 1 ? message.nack({ delayMs: 0 }) : node.close()));
  await node.closed;
  const reopened = await open(join(root, "closing"));
  t.after(() => reopened.close());
  assert.deepEqual([attempts, await reopened.queue()], [2, []]);
});

test("calls to a frozen daemon end", LIMIT, async (t) => {
  const home = join(root, "frozen"), signal = await daemon(home), node = await open(home, { responseTimeoutMs: 3000 });
  t.after(() => signal("SIGKILL").then(() => node.close()));
  const waiting = new AbortController(), received = node.receive({ signal: waiting.signal });
  await node.status();
  await signal("SIGSTOP");
  waiting.abort();
  await Promise.all([
    assert.rejects(received, { name: "AbortError" }),
    assert.rejects(node.send("self", ""), { code: "api/broken" }),
    assert.rejects(node.request("self", "", { timeoutMs: 100 }), { code: "request/timed_out" }),
    assert.rejects(node.request("self", "", { timeoutMs: 100 }), { message: /the handler may have run$/ }),
  ]);
});

test("the daemon's wait for a sync does not count as silence", LIMIT, async (t) => {
  const [hostHome, home] = ["silent-host", "syncing"].map((name) => join(root, name));
  const signal = await daemon(hostHome), host = await open(hostHome), ann = await open(home);
  t.after(() => signal("SIGKILL").then(() => Promise.all([host.close(), ann.close()])));
  await ann.join(await host.invite());
  await ann.joinGroup(await (await host.createGroup("lunch")).invite(ann.did));
  const impatient = await open(home, { responseTimeoutMs: 4000 });
  t.after(() => impatient.close());
  const lunch = await impatient.group("lunch");
  await signal("SIGSTOP");
  // The daemon gives the silent host 5 s.
  assert.deepEqual((await lunch.readAfter(undefined, { from: "now" })).posts, []);
});

test("a table has values, a marker and changes", LIMIT, async (t) => {
  const node = await open(join(root, "table"));
  t.after(() => node.close());
  const prices = await node.createTable("prices"), events = prices.watch("47");
  await Promise.all([prices.put("4711", "old"), prices.putBatch(new Map([["4711", "4.50"], ["empty", ""]])), prices.put("logo", BINARY)]);
  assert.deepEqual((await (await node.table("prices")).list()).entries.map(({ key }) => key), ["4711", "empty", "logo"]);
  assert.deepEqual((await prices.get("logo")).entry?.value, new Uint8Array(BINARY));
  const next = async () => {
    const { value: event } = await events.next();
    assert.ok(event);
    return event.type === "marker" ? event.current : [event.type, event.key, event.text()];
  };
  assert.deepEqual([await next(), await next()], [["put", "4711", "4.50"], true]);
  await prices.delete("4711");
  assert.deepEqual([await next(), await prices.get("4711")], [["delete", "4711", ""], { entry: undefined, current: true }]);
  assert.equal((await (await node.createGroup("news", { onlyOwnerPosts: true })).info()).kind, "owner_log");
  await assert.rejects(node.table("news"), { code: "table/not_a_table" });
});

test("concurrent sends share calls, and each has its own result", LIMIT, async (t) => {
  const node = await open(join(root, "merged"));
  t.after(() => node.close());
  const started = t.mock.fn();
  subscribe("http.client.request.start", started);
  const sent = await Promise.all(Array.from({ length: 300 }, (_, n) => node.send("self", `${n}`, n === 297 ? { fileName: "f" } : {})));
  unsubscribe("http.client.request.start", started);
  assert.deepEqual(started.mock.calls.map((call) => call.arguments[0].request.path.includes("/batch")), [true, true, false, true]);
  await node.outcome(sent[299].id);
  assert.deepEqual((await node.queue({ limit: 400 })).map(({ id }) => id), sent.map(({ id }) => id));

  const options = { key: AWKWARD, namespace: "keyed", headers: { note: AWKWARD } };
  const [first, repeat, , , , last, elsewhere] = await Promise.all([
    node.send("self", BINARY, options),
    node.send("self", BINARY, options),
    assert.rejects(node.send("self", "other", options), { code: "delivery/key_reused" }),
    assert.rejects(node.request("self", "", { namespace: "n".repeat(70_000) }), { code: "api/options_too_long" }),
    assert.rejects(node.send("self", "", { headers: { "a b": "" } }), { code: "delivery/bad_header" }),
    node.send("self", "", { waitMs: 60_000 }),
    node.send("ab".repeat(20), ""),
  ]);
  assert.deepEqual([first.duplicate, repeat.duplicate, repeat.id, last.state, elsewhere.to], [false, true, first.id, "delivered", "ab".repeat(20)]);
  const { body, headers } = await node.receive({ namespace: "keyed" });
  assert.deepEqual([body, headers, (await node.send("self", BINARY, options)).id], [BINARY, options.headers, first.id]);
});

test("a refused batch is sent singly, unless it may have arrived", async () => {
  const attempt = async (/** @type {OverlaneError} */ refusal) => {
    /** @type {string[]} */
    const calls = [];
    /** @type {any} */
    const api = { call: async (/** @type {any[]} */ ...[, , { body }]) => (calls.push(body ?? "batch"), body ?? Promise.reject(refusal)) };
    const sends = new Sends(api);
    const results = await Promise.all([..."abcd"].map((body) => sends.post("/v1/messages", { body }).catch(() => "!")));
    return [calls.join(), results.join("")];
  };
  assert.deepEqual(await attempt(new OverlaneError("api/bad_request", "usage", "one message is invalid")), ["batch,batch,a,b,batch,c,d", "abcd"]);
  assert.deepEqual(await attempt(new OverlaneError("api/broken", "unreachable", "")), ["batch", "!!!!"]);
});

test("members of a team know each other by name", LIMIT, async (context) => {
  const hub = await open(join(root, "team-hub"), { team: true });
  const [ann, ben] = [await open(join(root, "team-ann")), await open(join(root, "team-ben"))];
  context.after(() => Promise.all([hub, ann, ben].map((node) => node.close())));
  await ben.join(await hub.invite({ name: "ben" }));
  await ann.join(await hub.invite({ name: "ann" }));
  assert.equal((await ann.names()).length, 2);
  await ann.send("ben", "hello");
  const message = await ben.receive();
  assert.deepEqual([message.fromName, message.fromPublishedName], ["ann", "ann"]);
  await message.ack();

  const lunch = await ann.createGroup("lunch");
  assert.equal((await lunch.inviteAll()).invited.length, 2);
  await lunch.post("noon?");
  await ben.joinGroup("lunch", { name: "food", owner: "ann" });
  const { posts } = await (await ben.joinGroup("lunch", { name: "food" })).readAfter();
  assert.equal(posts[0].authorPublishedName, "ann");

  await hub.renameMember("ann", "anna");
  await hub.renameMember("ben", "ann");
  while (!(await ann.members()).some(({ did, name }) => did === ben.did && name === "ann")) await sleep(50);
  assert.equal((await ann.send("ann", "hello")).to, ben.did);

  await hub.tagMember("anna", "shop", "north");
  await hub.untagMember("anna", "north");
  assert.equal((await (await hub.createGroup("news", { forTag: "shop" })).info()).members.length, 2);
  const { did, name, tags } = await hub.replaceMember("anna");
  assert.deepEqual([did, name, tags], [ann.did, "anna", ["shop"]]);
  await hub.removeMember("ann");
  assert.deepEqual((await hub.members()).map(({ state }) => state), ["removed", "removed"]);
});

test("the guide's team is saved, and its server lets a sender leave", LIMIT, async (context) => {
  const example = readGuide("node.md").split("// team.mjs\n")[1].split("```")[0];
  assert.equal(await run(process.execPath, "--input-type=module", "-e", example), "ann lunch?\n");
  const hub = await open(join(root, "team/hub"));
  const ann = await open(join(root, "team/ann"));
  context.after(() => Promise.all([hub.close(), ann.close()]));
  const settled = (/** @type {{ id: string }} */ { id }) => ann.sendStatus(id, { waitMs: 60_000, until: "settled" });
  const { state, serverUntilMs = 0 } = await ann.send("ben", "hello").then(settled);
  assert.equal(state, "held");
  assert.ok(serverUntilMs > Date.now() + 6 * 86_400_000);
  const { recipients = [] } = await ann.sendMany({ all: true }, "hello").then(settled);
  assert.deepEqual(recipients.map((each) => [each.state, "serverUntilMs" in each]).sort(), [["delivered", false], ["held", true]]);
});

test("an idle limit begins once the node has read its mail", LIMIT, async (t) => {
  const hub = await open(join(root, "idle/hub"), { team: true }), ann = await open(join(root, "idle/ann"));
  t.after(() => Promise.all([hub.close(), ann.close()]));
  let ben = await open(join(root, "idle/ben"));
  t.after(() => ben.close());
  await ben.join(await hub.invite({ name: "ben" }));
  await ann.join(await hub.invite({ name: "ann" }));
  const restartWithMail = async (/** @type {string} */ text) => {
    await ben.close();
    const { id } = await ann.send("ben", text);
    assert.equal((await ann.sendStatus(id, { waitMs: 60_000, until: "settled" })).state, "held");
    ben = await open(join(root, "idle/ben"));
  };
  /** @type {string[]} */
  const texts = [];
  await restartWithMail("consumed");
  await (await ben.consume((message) => void texts.push(message.text()), { idleTimeoutMs: 1 })).wait();
  assert.deepEqual(texts, ["consumed"]);
  await restartWithMail("awaited");
  assert.equal(await ben.ready(), true);
  assert.equal((await ben.queue()).length, 1);
});

const CONTAINER = ["--pid", "--fork", "--mount-proc"];
const hasContainers = await promisify(execFile)("unshare", [...CONTAINER, "true"]).then(() => true, () => false);

test("an exit without close hands over before the container ends", { ...LIMIT, skip: !hasContainers && "needs root" }, async (context) => {
  const hub = await open(join(root, "exits/hub"));
  context.after(() => hub.close());
  const meter = await open(join(root, "exits/meter"));
  await meter.join(await hub.invite());
  await meter.close();
  for (const end of ["", "process.exit(0);"]) {
    const program = `import { open } from "overlane/node"; await (await open("exits/meter")).send("${hub.did}", "reading"); ${end}`;
    await run("unshare", ...CONTAINER, process.execPath, "--input-type=module", "-e", program);
    // A killed daemon leaves its socket behind.
    assert.equal(existsSync(join(root, "exits/meter/overlane.sock")), false);
  }
  assert.equal((await hub.queue()).length, 2);
});
