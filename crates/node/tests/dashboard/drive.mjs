// Uses the dashboard as a person does, on two live nodes.
//
//   node drive.mjs FOLDER     # leaves pictures of it in FOLDER
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Browser, tests } from "../../../../scripts/checks/browser.mjs";
import { ADDRESS, Daemon } from "./nodes.mjs";

const shots = process.argv[2];
mkdirSync(shots, { recursive: true });
const axe = readFileSync(process.env.AXE, "utf8");
const { test, end } = tests("dashboard");
const browser = await new Browser(["--hide-scrollbars"]).start();
const here = await (await new Daemon("here", 7490).init()).run();
const other = await (await new Daemon("other").init()).run();
const url = await here.dashboard();
await here.overlane("peer", "add", other.url);
await here.until("the link", (status) => status.links.length === 1);

// A page at this address; what it asks for, and what goes wrong in it, is kept.
async function open(address, size = { width: 1280, height: 900 }) {
  const page = await browser.context.newPage();
  page.asked = [];
  page.wrong = [];
  page.on("request", (request) => page.asked.push(request.url()));
  page.on("pageerror", (error) => page.wrong.push(error.message));
  page.on("console", (line) => {
    // A browser's own word for an answer that is none, which the page tells in its own.
    const network = line.text().startsWith("Failed to load resource");
    if (["error", "warning"].includes(line.type()) && !network) page.wrong.push(line.text());
  });
  await page.setViewportSize(size);
  await page.goto(address);
  return page;
}

async function diagnostics(address, size) {
  const page = await open(address, size);
  await page.getByRole("button", { name: "Diagnostics" }).click();
  await says(page, "node", "DID");
  return page;
}

const state = (page, wanted) => page.waitForSelector(`body[data-state=${wanted}]`);
const shot = (page, name) => page.screenshot({ path: join(shots, `${name}.png`), fullPage: true });
const text = (page, id) => page.textContent(`#${id}`);

// Until a part says so: what a node knows of its ring and its links comes by and by.
const says = (page, id, words) => page.waitForFunction(([id, words]) =>
  new RegExp(words).test(document.getElementById(id).textContent), [id, words]);

// The number that the table has in a verdict's row, in its last column.
const sinceStart = (page, verdict) => page.locator("#verdicts tbody tr", { has: page.locator(`text="${verdict}"`) })
  .locator("td").last().textContent().then((it) => Number(it.replaceAll(",", "")));

const grows = (page, verdict, from) => page.waitForFunction(([verdict, from]) => {
  const rows = [...document.querySelectorAll("#verdicts tbody tr")];
  const row = rows.find((it) => it.querySelector("th").textContent === verdict);
  return Number(row.lastElementChild.textContent.replaceAll(",", "")) > from;
}, [verdict, from]);

async function accessible(page, name) {
  await page.evaluate(axe);
  const { violations } = await page.evaluate(() => axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"] }));
  const said = violations.map(({ id, help, nodes }) => `${id}: ${help}: ${nodes.map((it) => it.html.slice(0, 120)).join(" | ")}`);
  assert.deepEqual(said, [], name);
}

// What goes beyond the edge of its part, where it can be scrolled to.
const beyond = (page) => page.evaluate(() => [...document.querySelectorAll(".scroll")]
  .filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.getAttribute("aria-label")));

const narrow = (page) => page.evaluate(() => document.documentElement.scrollWidth);

await test("the page shows who and where the node is, and keeps the token to itself", async () => {
  const page = await diagnostics(url);
  await state(page, "live");
  const token = new URL(url).hash.slice(1);
  assert.match(token, /^[0-9a-f]{64}$/);
  assert.equal(page.url(), `http://${ADDRESS}:7490/dashboard`, "the address holds the token no longer");
  await says(page, "node", "1 direct");
  const node = await text(page, "node");
  for (const word of [here.did, here.did_key, here.url, "durable"]) assert.ok(node.includes(word), `${word} in ${node}`);
  assert.match(await page.title(), new RegExp(`${here.did.slice(0, 8)} – 1 link`));
  await says(page, "links", other.did.slice(0, 8));
  assert.ok(page.asked.every((it) => it.startsWith(`http://${ADDRESS}:7490/`)), "nothing from elsewhere");
  assert.ok(page.asked.slice(1).every((it) => !it.includes(token)), "the token in no address that was asked for");
  assert.deepEqual(page.wrong, []);
  await page.reload();
  await state(page, "live");
  await shot(page, "light");
  await page.close();
});

await test("what it shows moves with what happens", async () => {
  const page = await diagnostics(url);
  await state(page, "live");
  // Whatever the ring itself sends is among them: only more can come.
  const advanced = await sinceStart(page, "Advance");
  for (let sent = 1; sent <= 8; sent++) await other.overlane("transaction", here.did, `message ${sent}`, "--no-hold");
  await grows(page, "Advance", advanced);
  await page.waitForFunction(() => document.querySelectorAll("#admissions rect").length > 0);
  await says(page, "events", "Admitted");
  const replays = await sinceStart(page, "Replay");
  const kept = join(other.home, "kept");
  await other.overlane("transaction", here.did, "twice", "--no-hold", "--keep", kept);
  await other.overlane("transaction", "--signed", kept);
  await grows(page, "Replay", replays);
  await says(page, "refused", "replay/replay");
  await shot(page, "messages");
  assert.deepEqual(page.wrong, []);
  await page.close();
});

await test("the ring is a picture with a name, and a table that says the same", async () => {
  const page = await diagnostics(url);
  await state(page, "live");
  const picture = page.getByRole("img", { name: /This node and 1 neighbour, clockwise: 1 linked/ });
  await picture.waitFor();
  // In the picture, and in its legend.
  await page.waitForFunction(() => document.querySelectorAll("#ring .mark.successor").length === 2);
  assert.equal(await page.locator("#ring .way.direct").count(), 1);
  await page.getByRole("group", { name: "Table of nodes" }).waitFor();
  await says(page, "ring-nodes", `${other.did.slice(0, 8)}.*successor.*direct`);
  await page.getByRole("img", { name: /admitted \(up\)/ }).waitFor();
  await page.close();
});

await test("it works by keyboard, with a focus that is seen, and landmarks", async () => {
  const page = await diagnostics(url);
  await page.reload();
  await state(page, "live");
  const focused = () => page.evaluate(() => {
    const it = document.activeElement;
    const { outlineStyle, outlineWidth } = getComputedStyle(it);
    return { name: it.getAttribute("aria-label") ?? it.textContent, seen: outlineStyle !== "none" && outlineWidth !== "0px" };
  });
  const order = [];
  for (let step = 0; step < 9; step++) {
    await page.keyboard.press("Tab");
    order.push(await focused());
  }
  assert.deepEqual(order.map((it) => it.name), ["Skip to content", "Overview", "Members", "Queues", "Diagnostics", "Pause", "Table of nodes", "Table of lanes", "List of events"]);
  assert.ok(order.every((it) => it.seen), JSON.stringify(order));
  for (let step = 0; step < 3; step++) await page.keyboard.press("Shift+Tab");
  await page.keyboard.press("Space");
  assert.equal(await page.getAttribute("#pause", "aria-pressed"), "true");
  await page.waitForFunction(() => document.getElementById("state").textContent === "Paused");
  await page.keyboard.press("Space");
  await page.waitForFunction(() => document.getElementById("state").textContent === "1 link");
  for (let step = 0; step < 5; step++) await page.keyboard.press("Shift+Tab");
  await page.keyboard.press("Enter");
  assert.equal(await page.evaluate(() => document.activeElement.id), "main");
  await page.reload();
  await state(page, "live");
  for (const role of ["banner", "main", "contentinfo"]) assert.equal(await page.getByRole(role).count(), 1, role);
  const parts = await page.locator("main section[aria-labelledby]:visible h2").allTextContents();
  assert.deepEqual(parts, ["Node", "Ring", "Links and lanes", "Latest events", "Queues", "Replay protection", "Mail", "Limits"]);
  await page.close();
});

await test("light and dark, wide and narrow, it is readable and never wider than the screen", async () => {
  const page = await diagnostics(url);
  await state(page, "live");
  const background = () => page.evaluate(() => getComputedStyle(document.documentElement).backgroundColor);
  const seen = {};
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    seen[colorScheme] = await background();
    for (const width of [1280, 768, 360, 320]) {
      await page.setViewportSize({ width, height: 800 });
      assert.ok(await narrow(page) <= width, `${await narrow(page)} at ${width}`);
      if (width >= 360) assert.deepEqual(await beyond(page), [], `at ${width}`);
      if (width !== 1280 && width !== 360) continue;
      await accessible(page, `${colorScheme} at ${width}`);
      await shot(page, `${colorScheme}-${width}`);
    }
  }
  assert.notEqual(seen.light, seen.dark);
  const moving = () => page.evaluate(() => getComputedStyle(document.getElementById("parts")).transitionDuration);
  await page.emulateMedia({ reducedMotion: "no-preference" });
  assert.notEqual(await moving(), "0s");
  await page.emulateMedia({ reducedMotion: "reduce" });
  assert.equal(await moving(), "0s");
  await page.close();
});

await test("without a token, and with a wrong one, it says so and takes the right one", async () => {
  // Another tab has a store of its own.
  const page = await open(`http://${ADDRESS}:7490/dashboard`, { width: 360, height: 740 });
  await state(page, "no-token");
  assert.equal(await page.locator("#parts").isVisible(), false);
  await accessible(page, "no token");
  await page.fill("#token", "0".repeat(64));
  await page.keyboard.press("Enter");
  await state(page, "token-wrong");
  assert.match(await text(page, "problem"), /overlane dashboard/);
  assert.ok(await narrow(page) <= 360);
  await shot(page, "token-wrong");
  await page.fill("#token", "nonsense");
  await page.click("#token-form button");
  assert.equal(page.url(), `http://${ADDRESS}:7490/dashboard`);
  await page.fill("#token", new URL(url).hash.slice(1));
  await page.click("#token-form button");
  await state(page, "live");
  await page.goto(`${page.url()}#${"1".repeat(64)}`);
  await state(page, "token-wrong");
  assert.deepEqual(page.wrong, []);
  await page.close();
});

await test("a page that nobody looks at gives its connection back, and has it again when it is looked at", async () => {
  const page = await browser.context.newPage();
  await page.clock.install();
  await page.goto(url);
  await page.getByRole("button", { name: "Diagnostics" }).click();
  await state(page, "live");
  const look = (hidden) => page.evaluate((hidden) => {
    Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, hidden);
  const of = (request) => request.url().endsWith("/v1/events");
  const ended = page.waitForEvent("requestfailed", of);
  await look(true);
  await page.clock.runFor(70_000);
  await ended;
  const again = page.waitForRequest(of);
  await look(false);
  await again;
  await page.clock.runFor(3_000);
  await says(page, "events", "not recorded");
  await page.close();
});

await test("a link that is gone is gone from the page, and what then waits is told", async () => {
  const page = await diagnostics(url);
  await state(page, "live");
  await other.process.stop();
  await page.waitForFunction(() => document.getElementById("state").textContent.endsWith("0 links"));
  await says(page, "events", "closed");
  await says(page, "links", "No links.*(waiting to retry|being dialled)");
  await shot(page, "link-gone");
  assert.deepEqual(page.wrong, []);
  await page.close();
});

await test("a node that is gone is told, and found again", async () => {
  await here.overlane("peer", "drop", other.url);
  const page = await diagnostics(url);
  await state(page, "live");
  await here.process.kill();
  await state(page, "gone");
  assert.match(await text(page, "problem"), /not responding.*Retrying in \d+ s/s);
  assert.ok((await text(page, "node")).includes(here.did), "what was seen last stays");
  assert.match(await page.title(), /not responding/);
  await shot(page, "gone");
  await page.setViewportSize({ width: 360, height: 740 });
  assert.ok(await narrow(page) <= 360);
  await page.emulateMedia({ reducedMotion: "reduce" });
  await accessible(page, "gone");
  await here.run();
  // It may have found the node by itself meanwhile.
  await page.evaluate(() => document.getElementById("again").click());
  await state(page, "live");
  await page.close();
});

await test("a node that knows nobody says what to do", async () => {
  await here.process.stop();
  const alone = await (await new Daemon("alone", 7490).init()).run();
  const page = await diagnostics(await alone.dashboard(), { width: 360, height: 740 });
  await state(page, "live");
  assert.equal(await text(page, "state"), "1 warning, 0 links", "a node that cannot send is not green");
  assert.match(await text(page, "ring-caption"), /alone in its ring/);
  assert.match(await text(page, "ring-nodes"), /overlane --home \S+ join TICKET/);
  assert.match(await text(page, "links"), /overlane --home \S+ peer add URL/);
  assert.match(await text(page, "mail"), /No mail is waiting/);
  assert.match(await text(page, "events"), /Nothing has happened/);
  await accessible(page, "alone");
  await shot(page, "alone");
  await page.getByRole("button", { name: "Members" }).click();
  await says(page, "member-summary", "open network");
  await accessible(page, "no members");
  assert.deepEqual(page.wrong, []);
  await page.close();
  await alone.process.stop();
});

await test("both queues are shown, and a full one is flagged until it is consumed", async () => {
  const small = await (await new Daemon("small", 7491).init()).run("--set", "queue.max_bytes=30000");
  const sender = await (await new Daemon("sender").init()).run();
  await sender.overlane("peer", "add", small.url);
  for (let sent = 0; sent < 2; sent++) await sender.send(small, "x".repeat(13_000), "--wait", "0");
  await small.send({ did: other.did_key }, "for an offline peer", "--wait", "0");
  const page = await diagnostics(await small.dashboard());
  await state(page, "unwell");
  await says(page, "queues", `Outbox1\\d+ s.*Receive queue1\\d+ s.*full for ${sender.did.slice(0, 8)}.*delivery/offline`);
  assert.doesNotMatch(await text(page, "bounds"), /No limit has been approached/);
  await shot(page, "queue-full");
  await page.setViewportSize({ width: 320, height: 740 });
  assert.ok(await narrow(page) <= 320);
  await accessible(page, "queue full");
  await page.locator("section:has(#queues)").screenshot({ path: join(shots, "queue-full-320.png") });
  await small.overlane("recv", "--count", "2");
  await state(page, "live");
  await says(page, "queues", "Receive queue0–0 B");
  assert.deepEqual(page.wrong, []);
  await page.close();
  for (const node of [small, sender]) await node.process.stop();
});

const press = (page, name) => page.getByRole("button", { name, exact: true }).click();
const clipboard = (page) => page.evaluate(() => navigator.clipboard.readText());

// Fills the open dialog's fields in order, and submits it with the keyboard.
async function answer(page, ...values) {
  await page.waitForSelector("dialog[open] form");
  for (const [at, value] of values.entries()) await page.locator("dialog input").nth(at).fill(value);
  await page.keyboard.press("Enter");
}

async function copyTicket(page) {
  await press(page, "Copy ticket");
  await says(page, "dialog", "Copied");
  await page.keyboard.press("Escape");
  return clipboard(page);
}

// Neither has `api.listen`, so their dashboards open on demand.
const [ann, bob] = await Promise.all(["ann", "bob"].map(async (name) => (await new Daemon(name).init()).run()));
const overview = await open(await ann.dashboard());
await browser.context.grantPermissions(["clipboard-read", "clipboard-write"], { origin: new URL(overview.url()).origin });
const HTML = '<img src=x onerror="document.title=1"><b>bold</b>';

await test("overview: invite, add a contact, and send with the keyboard alone", async () => {
  const page = overview;
  await says(page, "contacts", "No contacts yet");
  await shot(page, "overview-empty");
  await press(page, "Invite someone");
  await bob.overlane("contact", "add", "ann", await copyTicket(page));
  await press(page, "Copy my DID to the clipboard");
  await says(page, "contacts-result", "Copied");
  assert.equal(await clipboard(page), ann.did);

  await press(page, "Add contact");
  await answer(page, "bob", bob.did.slice(0, 39));
  await says(page, "dialog", "40 hexadecimal digits");
  await accessible(page, "dialog with an error");
  await shot(page, "overview-dialog");
  await answer(page, "bob", ` ${bob.peer_id} `);
  await says(page, "contacts", "bob.*linked");

  await page.getByRole("button", { name: "Message bob" }).focus();
  await page.keyboard.press("Enter");
  await page.keyboard.type("héllo");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await says(page, "send-result", "to bob was delivered");
  assert.equal(await page.inputValue("#send-text"), "");
  const [received] = await bob.overlane("recv", "--count", "1");
  assert.deepEqual([received.text, received.from_name], ["héllo", "ann"]);
});

await test("overview: a peer's HTML stays text, and looking at a message does not consume it", async () => {
  const page = overview;
  await bob.send(ann, `${HTML}\u202e${"w".repeat(200)}`, "--namespace", "<i>ns</i>");
  await bob.overlane("group", "create", HTML);
  const [{ ticket }] = await bob.overlane("group", "invite", HTML, "ann");
  await press(page, "Join group");
  await answer(page, ticket);
  await says(page, "unread", "bold");
  await says(page, "groups", "bold.*Members: you, bob");
  for (const id of ["unread", "groups"]) assert.ok((await text(page, id)).includes(HTML), id);
  assert.match(await text(page, "unread"), /<i>ns<\/i>.*\\u\{202e\}/s);
  assert.equal(await page.locator("main :is(img, b, i)").count(), 0);
  assert.equal(await text(page, "unread-title"), "Unread messages (1)");
  assert.equal((await ann.overlane("queue", "list"))[0].messages[0].attempt, 0);

  // A redraw keeps the focus on its button.
  await page.getByRole("button", { name: "Reply to bob" }).focus();
  await bob.send(ann, "second");
  await says(page, "unread", "second");
  assert.equal(await page.evaluate(() => document.activeElement.textContent), "Reply");
  await page.getByRole("button", { name: "Delete message from bob" }).last().click();
  await answer(page);
  await says(page, "unread", "wReplyDelete$");
  assert.doesNotMatch(await text(page, "unread"), /second/);
});

await test("overview: a received file has its name and a download, and comes early on a phone", async () => {
  const page = overview;
  for (const [name, content] of [["photo.bin", Buffer.from([0, 255, 128, 10])], ["<b>may.txt", Buffer.from("\ufeffgrüße\r\n")]]) {
    writeFileSync(join(bob.home, name), content);
    await bob.overlane("send", ann.did, "--file", join(bob.home, name));
    await says(page, "unread", `File ${name}`);
    const [download] = await Promise.all([page.waitForEvent("download"), press(page, `Download ${name}`)]);
    assert.deepEqual(readFileSync(await download.path()), content);
    assert.ok(download.suggestedFilename().endsWith(name.slice(-7)), download.suggestedFilename());
  }
  const wide = page.viewportSize();
  await page.setViewportSize({ width: 360, height: 800 });
  await shot(page, "file-360");
  const top = async (id) => (await page.locator(`#${id}`).boundingBox()).y;
  assert.ok(await top("unread") < await top("contacts"));
  assert.ok(await page.isVisible("#short"), "the node's name is shown");
  await page.setViewportSize(wide);
});

await test("overview: groups and shares are created, handed out and revoked", async () => {
  const page = overview;
  await press(page, "Create group");
  await answer(page, "team");
  await press(page, "Invite to team");
  await answer(page, "bob");
  await bob.overlane("group", "join", await copyTicket(page));
  await press(page, "Post to team");
  await answer(page, "agenda ✓");
  assert.equal((await bob.overlane("group", "log", "team", "--follow", "--count", "1"))[0].text, "agenda ✓");
  await ann.overlane("group", "subscribe", "team", "minutes");
  await says(page, "groups", "Subscription minutes: 1 post behind");
  await ann.overlane("group", "unsubscribe", "minutes");
  const posts = join(ann.home, "posts.txt");
  writeFileSync(posts, `${"earlier\n".repeat(19)}${HTML}\n`);
  await ann.overlane("group", "post", "team", "--lines", "--file", posts);
  await press(page, "Read the posts of team");
  await says(page, "dialog", "bold.*earlier");
  assert.deepEqual([await page.locator("#dialog li").count(), await page.locator("#dialog img").count()], [20, 0]);
  await accessible(page, "posts");
  await shot(page, "posts");
  await press(page, "Earlier posts");
  await says(page, "dialog", "agenda ✓");
  assert.deepEqual(await page.locator("#dialog button").allTextContents(), ["Close"]);
  await press(page, "Close");
  await press(page, "Remove member from team");
  await answer(page, "bob");
  await says(page, "groups-result", "Removed");

  const file = join(ann.home, "<b>notes.txt");
  writeFileSync(file, "notes");
  await press(page, "Share a file");
  await answer(page, file);
  const ticket = await copyTicket(page);
  await bob.overlane("fetch", ticket, "-o", join(bob.home, "first"));
  assert.equal(readFileSync(join(bob.home, "first"), "utf8"), "notes");
  await press(page, "Ticket for <b>notes.txt");
  await bob.overlane("fetch", await copyTicket(page), "-o", join(bob.home, "again"));
  writeFileSync(file, "changed notes");
  await says(page, "shares", "<b>notes.txt.*Unavailable");
  await press(page, "Revoke <b>notes.txt");
  await answer(page, "outdated");
  await says(page, "shares", "<b>notes.txt.*Revoked.*outdated");
  await assert.rejects(bob.overlane("fetch", ticket, "-o", join(bob.home, "second")), ({ stdout }) => stdout.includes("outdated"));
});

await test("overview: rejections, pending messages and problems say what to do, at every width", async () => {
  const page = overview;
  await press(page, "Block bob");
  await answer(page);
  await says(page, "contacts", "blocked");
  await assert.rejects(bob.send(ann, "refused"), ({ stdout }) => stdout.includes("delivery/refused"));
  await press(page, "Unblock bob");
  await bob.overlane("contact", "block", "ann");
  const send = async () => {
    await page.fill("#send-text", "again");
    await press(page, "Send");
  };
  await send();
  await says(page, "send-result", "rejected; ask the recipient to add you");
  assert.equal(await page.inputValue("#send-text"), "again", "the draft is kept");

  await bob.process.stop();
  await ann.overlane("peer", "add", bob.url);
  await send();
  await says(page, "pending", "To bob.*offline.*Not delivered.*rejected");
  await state(page, "unwell");
  await says(page, "problems", `Error:.*${bob.url}.*What to do:`);
  for (const [colorScheme, width] of [["light", 1280], ["dark", 360], ["light", 320]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 800 });
    assert.ok(await narrow(page) <= width, `${await narrow(page)} at ${width}`);
    await accessible(page, `overview at ${width}`);
    await shot(page, `overview-${width}`);
  }
  await press(page, "Cancel message to bob");
  await answer(page);
  await says(page, "pending-result", "cancelled");
  await says(page, "pending", "No messages are waiting");
  await press(page, "Remove bob");
  await answer(page);
  await says(page, "contacts", "No contacts yet");
  assert.deepEqual(page.wrong, []);
});

await ann.process.stop();
await browser.end();
end();
