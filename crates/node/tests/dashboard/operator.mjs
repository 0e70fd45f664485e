// The operator of a small team watches live traffic, manages members and messages, and pastes the page's commands.
//
//   node operator.mjs FOLDER     # saves screenshots in FOLDER
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { connect, createServer } from "node:net";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Browser, tests } from "../../../../scripts/checks/browser.mjs";
import { Daemon } from "./nodes.mjs";

const shots = process.argv[2];
mkdirSync(shots, { recursive: true });
const { test, end } = tests("operator");

// The space checks that commands quote the home.
const hub = await new Daemon("the hub", 7492).init();
await hub.run("--enrol", "--team", "--name", "hub");
const pump = await new Daemon("pump").init();
await pump.run("--leaf");
await pump.overlane("join", (await hub.overlane("invite", "pump"))[0].ticket);

const browser = await new Browser(["--hide-scrollbars"]).start();

/** @param {Daemon} node */
async function open(node) {
  const opened = await browser.context.newPage();
  opened.on("pageerror", (error) => assert.fail(error));
  await opened.setViewportSize({ width: 1200, height: 700 });
  await opened.goto(await node.dashboard());
  return opened;
}

const page = await open(hub);

/** @type {(name: string, on?: typeof page) => Promise<void>} */
const press = (name, on = page) => on.getByRole("button", { name, exact: true }).first().click();

/** @type {(selector: string, hasText: RegExp, on?: typeof page) => Promise<void>} */
const shows = (selector, hasText, on = page) => on.locator(selector, { hasText }).first().waitFor()
  .catch(async () => assert.fail(`${selector} lacks ${hasText}: ${await on.locator(selector).allTextContents()}`));

/** @type {(selector: string, hasText: RegExp) => Promise<void>} */
const lacks = (selector, hasText) => page.locator(selector, { hasText }).waitFor({ state: "detached" });

/** @param {string} name */
const shot = (name) => page.screenshot({ path: join(shots, `operator-${name}.png`), fullPage: true });

/**
 * Runs a line in a shell that knows nothing of the node's home.
 * @type {(line: string, home?: string) => import("node:child_process").PromiseWithChild<{ stdout: string }>}
 */
const paste = (line, home = join(hub.home, "..", "unused")) => promisify(execFile)("sh", ["-c", line],
  { cwd: "/", env: { PATH: `${dirname(process.env.OVERLANE ?? "")}:${process.env.PATH}`, OVERLANE_HOME: home } });

/** @type {(selector: string, hasText: string) => Promise<string>} */
const commandIn = async (selector, hasText) => await page.locator(`${selector} code`, { hasText }).first().textContent() ?? "";

/**
 * Moves to a control with the Tab key alone.
 * @param {string} name
 */
async function tabTo(name) {
  for (let step = 0; step < 300; step += 1) {
    await page.keyboard.press("Tab");
    const focused = await page.evaluate(() => document.activeElement?.getAttribute("aria-label") ?? document.activeElement?.textContent);
    if (focused === name) return;
  }
  assert.fail(`the keyboard does not reach ${name}`);
}

/** @param {string} name */
async function activate(name) {
  await tabTo(name);
  await page.keyboard.press("Enter");
}

await test("live messages without a listener are a problem at both ends, until the suggested command listens", async () => {
  const streaming = new AbortController();
  const stream = (async () => {
    while (!streaming.signal.aborted) await Promise.all([pump.overlane("send", "hub", "--live", "--namespace", "heat", "21.5"), sleep(200)]);
  })();
  await shows("#problems", /live messages found no listener/);
  await shows("#state", /warning/);
  const listen = await commandIn("#problems", "recv --live");
  const sender = await open(pump);
  await shows("#problems", /live messages from this node were dropped.*no listener/, sender);
  assert.equal(await sender.getByRole("button", { name: "Invite someone" }).count(), 0, "a member cannot invite");
  await sender.close();

  const listener = paste(`exec ${listen}`);
  await lacks("#problems", /found no listener/);
  await shows("#figures", /[1-9][\d.]* live\/s received/);
  await press("Queues");
  await shows("#consumers", /1 listener for live messages.*heat/);
  await shows("#live", /Received.*Dropped: no listener/);
  await shot("live");
  streaming.abort();
  await stream;
  listener.child.kill();
  assert.match((await listener.catch((/** @type {{ stdout: string }} */ ended) => ended)).stdout, /21\.5/);
  await press("Overview");
});

await test("Back and Forward move between the views", async () => {
  await press("Members");
  await press("Diagnostics");
  await page.goBack();
  await page.locator("#members").waitFor();
  await page.goBack();
  await page.locator("#overview").waitFor();
  await page.goForward();
  await page.locator("#members").waitFor();
  await press("Overview");
});

await test("with the keyboard alone, a newcomer is invited by name, joins with the pasted command, and is renamed", async () => {
  await shows("#contacts", /pump/);
  await activate("Invite someone");
  await page.keyboard.type("ann");
  await page.keyboard.press("Enter");
  await shows("#dialog", /works only on this machine/);
  await page.screenshot({ path: join(shots, "operator-invitation.png") });
  const [start, home] = [await commandIn("#dialog", "invite:"), join(hub.home, "..", "ann")];
  await page.keyboard.press("Escape");
  try {
    await paste(start, home);
    await shows("#contacts", /ann/);
    await activate("Rename ann");
    await page.keyboard.press("Control+A");
    await page.keyboard.type("anna");
    await page.keyboard.press("Enter");
    await shows("#contacts", /anna/);
    // A join makes no contact.
    await hub.overlane("contact", "add", "anna", "anna");
    await page.getByRole("button", { name: "Remove anna", exact: true }).waitFor();
    await activate("Remove anna");
    await shows("#dialog", /keeps the name/);
    await page.keyboard.press("Enter");
    await shows("#contacts", /anna.*team member/);
    await pump.overlane("send", "anna", "hello", "--wait", "60");
    await paste("overlane send pump hello --wait 60", home);
  } finally {
    await paste("overlane stop", home);
  }
});

const LONG = `${"long ".repeat(142)}the end`;

await test("a long text can be read and downloaded, and every unread message can be reached", async () => {
  const lines = join(pump.home, "lines");
  writeFileSync(lines, [LONG, ...Array.from({ length: 139 }, (_, at) => `reading ${at + 2}.`)].join("\n"));
  await paste(`overlane send hub --lines --wait 60 <${lines}`, pump.home);
  await shows("#unread", /130 more/);
  await activate("Show all of this message");
  await shows("#dialog", /the end/);
  await page.keyboard.press("Escape");
  const [download] = await Promise.all([page.waitForEvent("download"), press("Download this message")]);
  assert.equal(readFileSync(await download.path(), "utf8"), LONG);

  await activate("Show more unread messages");
  await shows("#unread", /reading 50\..*90 more/);
  await page.keyboard.press("Enter");
  await shows("#unread", /reading 136\./);
  assert.equal(await page.locator("#unread li").count(), 140);
  await page.getByRole("button", { name: "Show all of this message" }).last().click();
  await shows("#dialog", /reading 140\./);
  await page.keyboard.press("Escape");
  await hub.overlane("recv", "--count", "140");
});

await test("Firefox downloads a file through a forwarded port", async () => {
  const content = Buffer.from([0, 255, 128, 10]);
  writeFileSync(join(pump.home, "photo.bin"), content);
  await pump.overlane("send", "hub", "--file", join(pump.home, "photo.bin"), "--wait", "60");

  // As with `ssh -L`, the browser reaches the same port number on its own localhost.
  const address = new URL(await hub.dashboard());
  const [host, port] = [address.hostname, Number(address.port)];
  const tunnel = createServer((near) => {
    const far = connect(port, host);
    near.on("error", () => far.destroy()).pipe(far).on("error", () => near.destroy()).pipe(near);
  });
  await once(tunnel.listen(port, "127.0.0.1"), "listening");
  address.hostname = "localhost";

  /** @type {typeof import("puppeteer-core")} */
  const puppeteer = createRequire(`${process.env.BROWSER_TOOLS}/`)("puppeteer-core");
  const downloads = join(hub.home, "..", "downloads");
  mkdirSync(downloads);
  const firefox = await puppeteer.launch({ browser: "firefox", executablePath: process.env.FIREFOX ?? "/usr/bin/firefox-esr", timeout: 120_000,
    extraPrefsFirefox: { "browser.download.folderList": 2, "browser.download.dir": downloads, "browser.download.alwaysOpenPanel": false } });
  try {
    const tab = await firefox.newPage();
    await tab.goto(address.href);
    await tab.locator('[aria-label="Download photo.bin"]').setTimeout(120_000).click();
    const file = join(downloads, "photo.bin");
    for (let look = 0; look < 600 && !(existsSync(file) && readFileSync(file).length > 0); look += 1) await sleep(200);
    assert.deepEqual(readFileSync(file), content);
  } finally {
    await firefox.close();
    tunnel.close();
  }
  await hub.overlane("recv", "--count", "1", "--save", downloads);
});

await test("sent messages show their text, can be cancelled or retried, and leave the lists when they are resolved", async () => {
  await pump.process.stop();
  await page.locator("#notes summary").click();
  await shows("#note-list", /No member is online/);
  assert.doesNotMatch(await page.textContent("#problems") ?? "", /peer add|join/);

  await hub.send(pump, "hello world", "--ttl", "15s", "--wait", "0");
  await shows("#pending", /Not delivered.*\d\d:\d\d:\d\d, 11 B.*hello world.*expired.*[0-9a-f]{16}/);
  await shows("#problems", /1 sent message expired/);
  for (let order = 1; order <= 11; order += 1) await hub.send(pump, `order ${order}.`, "--wait", "0");
  await shows("#pending", /order 10\..*1 more/);
  await shot("pending");
  await press("Show more pending messages");
  await shows("#pending", /order 11\./);

  /** @param {string} text */
  const send = async (text) => {
    await page.fill("#send-to", "pump");
    await page.fill("#send-text", text);
    await press("Send");
    await shows("#send-result", /is (stored as mail|waiting)/);
  };
  await send("a mistake");
  await press("Cancel the message just sent");
  await press("Stop sending");
  await shows("#send-result", /was cancelled/);

  await send("the last");
  await pump.run("--leaf");
  await shows("#send-result", /was delivered/);
  await shows("#pending", /No messages are waiting/);

  // The repeat has the same time to live, so it needs its destination online.
  await press("Retry message to pump");
  // The page asks first if a copy may have arrived.
  if (await page.locator("#dialog").isVisible()) await press("Send again");
  await shows("#pending-result", /sent again/);
  await lacks("#pending", /hello world/);
  await lacks("#problems", /expired/);
});

await test("an error names a member", async () => {
  await hub.overlane("contact", "add", "pump", "pump");
  await press("Add contact");
  await page.getByLabel("Name", { exact: true }).fill("pump");
  await page.getByLabel("DID or ticket").fill("07".repeat(20));
  await press("Add");
  await shows("#dialog", /belongs to pump/);
  await page.keyboard.press("Escape");
});

await test("the commands on every view name the home, and run when pasted", async () => {
  await hub.overlane("send", "self", "unread");
  /** @type {Set<string>} */
  const commands = new Set();
  for (const [view, part, ready] of /** @type {const} */ ([["Overview", "#unread", /unread/], ["Queues", "#consumers", /To start one/], ["Diagnostics", "#bounds", /more limit/], ["Members", "#member-rows", /pump/]])) {
    await press(view);
    await shows(part, ready);
    if (view === "Members") await press("pump");
    for (const text of await page.locator("code:visible").allTextContents()) if (text.startsWith("overlane --home ")) commands.add(text);
  }
  await page.keyboard.press("Escape");
  await press("Overview");
  const lines = [...commands].map((line) => line.replace("explain CODE", "explain live/refused").replace(/ recv$/, " recv --count 1"));
  for (const wanted of ["status", "doctor", "bounds", "recv --count 1", `doctor peer ${pump.did}`]) assert.ok(lines.some((line) => line.endsWith(`' ${wanted}`)), `${wanted} in ${lines}`);
  for (const line of lines.filter((it) => !it.includes("--live"))) await paste(line);
});

await test("the notice of a stopped node stays in view, says how to start it, and ends during a pause", async () => {
  await page.setViewportSize({ width: 400, height: 600 });
  await press("Pause");
  await page.locator("footer").scrollIntoViewIfNeeded();
  await hub.process.stop();
  await shows("#problem", /not responding/);
  const box = await page.locator("#problem").boundingBox();
  assert.ok(box && box.y >= 0 && box.y < 300 && await page.evaluate(() => scrollY) > 600, JSON.stringify(box));
  await page.screenshot({ path: join(shots, "operator-gone.png") });
  const start = await commandIn("#problem", " start");
  await hub.overlane("config", "set", "api.listen", new URL(page.url()).host);
  try {
    await paste(start);
    await page.locator("#problem").waitFor({ state: "hidden" });
    await shows("#state", /Paused/);
  } finally {
    await hub.overlane("stop");
  }
});

await browser.end();
await pump.process.kill();
end();
