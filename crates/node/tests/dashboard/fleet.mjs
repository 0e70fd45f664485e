// Operates a collector whose overlay has 1,000 members, three of which are running leaves.
//
//   node fleet.mjs FOLDER     # saves screenshots in FOLDER
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Browser, tests } from "../../../../scripts/checks/browser.mjs";
import { Daemon } from "./nodes.mjs";

const shots = process.argv[2];
mkdirSync(shots, { recursive: true });
const { test, end } = tests("fleet");
const HTML = '<img src=x onerror="document.title=1"><b>bold</b>';
const REGIONS = ["north", "south", "east", "west"];

const collector = await new Daemon("collector").init();
/** @type {URL} */
let url;

/** @param {string[]} options */
async function startCollector(...options) {
  await collector.run(...options);
  url = new URL(await collector.dashboard());
}

/** @type {(path: string, body: object | string) => Promise<any>} */
async function post(path, body) {
  const isText = typeof body === "string";
  const headers = { authorization: `Bearer ${url.hash.slice(1)}`, "content-type": isText ? "text/plain" : "application/json" };
  const response = await fetch(new URL(path, url), { method: "POST", headers, body: isText ? body : JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, text);
  return JSON.parse(text);
}

const sensors = Array.from({ length: 997 }, (_, at) => ({
  did: createHash("sha1").update(String(at)).digest("hex"), name: `sensor-${at + 1}`, did_key: null, blocked: false, tags: [REGIONS[at % 4]],
}));
const unnamed = sensors[996];

// The collector has a fixed key, the Ed25519 key of the all-zero seed, so that the roster it signed can be reused.
const PUBLIC_KEY = "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29";
writeFileSync(join(collector.home, "account.key"), Buffer.from(`08011240${"00".repeat(32)}${PUBLIC_KEY}`, "hex"));
const [saved, membership] = [new URL("fleet.membership", import.meta.url), join(collector.home, "membership")];
// Admitting the sensors one by one takes half a minute. Delete the saved file to do it again.
if (!existsSync(saved)) {
  const [{ did }] = await collector.overlane("key", "show");
  await startCollector("--set", `overlay.owner=${did}`);
  for (const sensor of sensors) await post("/v1/overlay/readmit", { member: sensor.did });
  await collector.process.stop();
  writeFileSync(saved, readFileSync(membership));
}
copyFileSync(saved, membership);
writeFileSync(join(collector.home, "contacts.json"), JSON.stringify({ version: 2, contacts: sensors.slice(0, 996) }));
await startCollector("--set", "queue.max_failures=1");

const [gate, pump, valve] = await Promise.all(["gate", "pump", "valve-with-a-long-name.hall-7"].map(async (name) => {
  const leaf = await (await new Daemon(name).init()).run("--leaf");
  const { ticket } = await post("/v1/overlay/invite", { name, tags: ["plant", "northern"] });
  await leaf.overlane("join", ticket);
  return leaf;
}));
for (const name of ["telemetry", "commands"]) await post("/v1/apps", { name });

const browser = await new Browser(["--hide-scrollbars"]).start();
const page = await browser.context.newPage();
/** @type {string[]} */
const errors = [];
page.on("pageerror", (error) => errors.push(error.message));
page.on("console", (line) => ["error", "warning"].includes(line.type()) && errors.push(line.text()));

/** @type {(selector: string, pattern: RegExp) => Promise<void>} */
const shows = (selector, pattern) => page.locator(selector, { hasText: pattern }).first().waitFor({ state: "attached" });
/** @param {string} name */
const press = (name) => page.getByRole("button", { name, exact: true }).first().click();
const names = () => page.locator("#member-rows button").allTextContents();
const focused = () => page.evaluate(() => document.activeElement?.textContent);

/** @param {string} text */
async function search(text) {
  await page.fill("#member-search", text);
  return page.textContent("#member-announcement");
}

/**
 * Checks the layout and accessibility of the current view, and saves screenshots of it.
 * @param {string} view
 */
async function inspect(view) {
  await page.evaluate(readFileSync(process.env.AXE ?? "", "utf8"));
  for (const [colorScheme, width] of /** @type {const} */ ([["light", 320], ["light", 390], ["dark", 1280], ["light", 1280]])) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 844 });
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth) <= width, `${view} overflows at ${width}`);
    if (width === 320) continue;
    await page.screenshot({ path: join(shots, `fleet-${view}-${colorScheme}-${width}.png`), fullPage: true });
    if (width === 1280 && colorScheme === "light") continue;
    const violations = await page.evaluate("axe.run().then((it) => it.violations.map(({ id, nodes }) => `${id}: ${nodes[0].html}`))");
    assert.deepEqual(violations, [], `${view} at ${width}`);
  }
}

await test("the history has the traffic from before the page opened, whatever the browser's clock says", async () => {
  for (const [at, leaf] of [gate, pump, valve].entries()) await leaf.send(collector, `reading ${at}`, "--namespace", "telemetry.flow");
  await post("/v1/messages/batch?to=self&namespace=telemetry&wait=60s", "reading\n".repeat(40));
  await collector.overlane("recv", "--namespace", "telemetry", "--count", "25");
  await post("/v1/messages?to=pump&namespace=commands&wait=60s", "start");
  await post("/v1/messages/batch?to=sensor-500&namespace=commands", "reboot\n".repeat(12));
  await post("/v1/messages/batch?to=sensor-7&namespace=commands", "reboot\n".repeat(2));
  await page.clock.setSystemTime(Date.now() + 86_400_000);
  await page.goto(url.href);
  await press("Queues");
  await shows("[data-key=telemetry]", /Receive queue 18Outbox 0.*Received \S+ \(43\)Acknowledged \S+ \(25\)/);
  await shows("[data-key=commands]", /Receive queue 0Outbox 14.*Sent \S+ \(15\)Delivered \S+ \(1\)/);
  await shows('[data-key=""]', /Other namespaces.*Received 0\/s \(0\)/);
  await page.getByRole("img", { name: /Messages queued, commands: .*Outbox peaked at 14/ }).waitFor();
  assert.equal(await page.locator("[data-key=commands] polyline").count(), 3);
  await page.clock.setSystemTime(Date.now());
});

await test("parked messages show their reason as text, and are retried", async () => {
  await gate.send(collector, HTML, "--namespace", "telemetry.bad");
  for (const [query, reason] of [["namespace=telemetry.bad", `${HTML}\u202e`], ["namespace=telemetry&max=7", "database is locked"]]) {
    const { messages } = await post(`/v1/receive?${query}`, {});
    await post("/v1/nack", { ids: messages.map((/** @type {{ lease: string }} */ it) => it.lease), reason });
  }
  await shows("#parked", /^this node.*Failed 1 time: database is locked.*3 more/);
  await press("Show more");
  await shows("#parked li:last-child", /gate.*telemetry\.bad.*<b>bold<\/b>\\u\{202e\}<img/);
  assert.equal(await page.locator("main :is(img, b)").count(), 0);
  await inspect("queues");

  await page.getByRole("button", { name: "Retry parked message from gate" }).focus();
  await page.keyboard.press("Enter");
  await shows("#parked-title", /\(7\)/);
  await shows("#parked-result", /Returned to the queue/);
  assert.equal((await collector.overlane("recv", "--namespace", "telemetry.bad", "--count", "1"))[0].text, HTML);
  await press("Retry all");
  await page.keyboard.press("Enter");
  await shows("#parked-result", /Returned 7 messages/);
  await shows("#parked", /No messages are parked/);
  assert.equal(await focused(), "Parked messages");
});

await test("consumers and their running jobs are listed", async () => {
  const hangUp = new AbortController();
  const options = { headers: { authorization: `Bearer ${url.hash.slice(1)}` }, signal: hangUp.signal };
  const response = await fetch(new URL(`/v1/consumer?namespace=telemetry&name=${encodeURIComponent("<b>ingest")}`, url), options);
  const line = await response.body?.getReader().read();
  const { consumer } = JSON.parse(new TextDecoder().decode(line?.value));
  const { messages } = await post(`/v1/receive?consumer=${consumer}&max=2`, {});
  await shows("#consumers", /<b>ingest holds 2 jobs.*telemetry, connected for \d+ s/);
  await shows("#jobs", /\d+ s: telemetry from this node, attempt 2.*<b>ingest/);
  await inspect("consumers");
  await post("/v1/nack?unread=true", { ids: messages.map((/** @type {{ lease: string }} */ message) => message.lease) });
  // A response that is collected earlier closes its connection.
  assert.ok(response.ok);
  hangUp.abort();
  await shows("#consumers", /No consumer is connected/);
  await shows("#jobs", /No job is running/);
});

await test("1,000 members are paged, searched and sorted with the keyboard", async () => {
  await press("Members");
  await shows("#member-summary", /1,000 members besides this node: 3 online, 997 offline/);
  await shows("#member-rows tr", /^gate.*plant.*Online \d+\.\d+\.\d+/);
  assert.deepEqual((await names()).slice(1, 6), ["pump", "valve-with-a-long-name.hall-7", "sensor-1", "sensor-2", "sensor-3"]);
  assert.equal((await names()).length, 25);

  await page.focus("#member-next");
  for (let turn = 0; turn < 40; turn++) await page.keyboard.press("Enter");
  assert.equal(await page.textContent("#member-announcement"), "976–1,000 of 1,000");
  assert.equal((await names()).at(-1), unnamed.did.slice(0, 8));
  for (let step = 0; step < 5; step++) await page.keyboard.press("Tab");
  await page.keyboard.press("Space");
  assert.equal(await page.textContent("th[aria-sort=descending]"), "Backlog");
  assert.deepEqual((await names()).slice(0, 2), ["sensor-500", "sensor-7"]);
  await shows("#member-rows tr", /^sensor-500.*Offline not seen yet–12$/);
  await press("Name");
  await press("Name");
  assert.deepEqual((await names()).slice(0, 3), ["valve-with-a-long-name.hall-7", "sensor-996", "sensor-995"]);
  await press("Status");

  assert.equal(await search("north"), "1–25 of 252");
  assert.equal(await search("tag:north"), "1–25 of 249");
  assert.equal(await search("  SENSOR-99 west "), "2 results");
  assert.deepEqual(await names(), ["sensor-992", "sensor-996"]);
  assert.equal(await search(pump.did), "1 result");
  assert.equal(await search("(["), "No member matches.");
  await search("");
});

await test("a removed member differs from an offline one, and can be readmitted", async () => {
  await page.getByRole("button", { name: "pump", exact: true }).focus();
  await pump.process.stop();
  await shows("#member-rows tr", /^pump.*Offline seen (just now|\d+ min ago)/);
  assert.equal(await focused(), "pump");

  // A removal ends the directory's tags, and a contact keeps its own.
  await post("/v1/contacts", { name: "gate", peer: gate.did });
  await post("/v1/contacts/tag", { peer: gate.did, tags: ["plant"] });
  await press("gate");
  await shows("#dialog", new RegExp(`${gate.did}.*doctor peer ${gate.did}`));
  await page.screenshot({ path: join(shots, "fleet-member-dialog.png") });
  await press("Remove from overlay");
  await press("Remove");
  await shows("#member-summary", /999 members besides this node: 1 online, 998 offline\. 1 removed/);
  await search("tag:plant");
  await shows("#member-rows tr:last-child", /^gate.*Removed/);
  await page.screenshot({ path: join(shots, "fleet-removed.png") });
  await page.selectOption("#member-status", "removed");
  assert.deepEqual(await names(), ["gate"]);

  await press("Overview");
  await page.fill("#contact-search", "gate");
  await shows("#contacts", /^gate.*Removed from the overlay/);
  await page.fill("#contact-search", "");
  await press("Members");
  await press("gate");
  await press("Readmit");
  await shows("#dialog", /Readmit this account/);
  await press("Readmit");
  await shows("#member-range", /No member matches/);
  await page.selectOption("#member-status", "");
  await search("");
  await inspect("members");
});

await test("invitations are listed and revoked", async () => {
  const { id } = await post("/v1/overlay/invite", { uses: 20, tags: ["spare"] });
  await shows("#invitations li:first-child", /spare.*Admitted 0 of 20; valid until/);
  await press(`Revoke invitation ${id}`);
  await press("Revoke");
  await page.locator("#invitations li", { hasText: id }).waitFor({ state: "detached" });
});

await test("the other views suit a collector", async () => {
  await press("Overview");
  await shows("#problems", /sensor-500.*doctor peer [0-9a-f]{40}/);
  assert.doesNotMatch(await page.textContent("#problems") ?? "", /mail holders/);
  await shows("#unread", /Show more.*8 more/);
  await shows("#contacts", /989 more/);
  await inspect("overview");
  await press("999 contacts");
  assert.equal(await focused(), "Contacts");
  await press("0 parked");
  // The node has closed an interval by itself: the line has more than the open one's repeated point.
  await page.waitForFunction(() => new Set(document.querySelector("polyline.outbox")?.getAttribute("points")?.split(" ")).size > 1);
  await press("Diagnostics");
  await shows("#ring-caption", /alone in its ring\. It serves \d lea/);
  assert.equal(await page.locator("#ring .mark").count(), 1);
  await page.screenshot({ path: join(shots, "fleet-diagnostics.png"), fullPage: true });
  assert.deepEqual(errors, []);
});

await page.goto(await valve.dashboard());
await test("a leaf lists the owner, and offers no changes", async () => {
  await press("Diagnostics");
  await shows("#ring-caption", /is a leaf/);
  await press("Members");
  await search(collector.did);
  await shows("#member-rows tr", /owner.*Online/);
  await page.click("#member-rows button");
  assert.deepEqual(await page.locator("dialog button").allTextContents(), ["Copy DID", "Close"]);
  assert.equal(await page.isVisible("#invitations-section"), false);
});

await browser.end();
for (const node of [collector, gate, valve]) await node.process.kill();
end();
