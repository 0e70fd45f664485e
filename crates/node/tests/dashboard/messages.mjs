// An operator looks into a room, sorts out failed messages, and downloads a large file over a slow line.
//
//   node messages.mjs FOLDER     # saves screenshots in FOLDER
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Browser, tests } from "../../../../scripts/checks/browser.mjs";
import { Daemon } from "./nodes.mjs";

const shots = process.argv[2];
mkdirSync(shots, { recursive: true });
const { test, end } = tests("messages");
const program = process.env.OVERLANE ?? "";

const hub = await new Daemon("hub").init();
await hub.run("--enrol", "--team", "--name", "hub");

/** @param {string} name */
async function colleague(name) {
  const node = await new Daemon(name).init();
  await node.run("--leaf");
  await node.overlane("join", (await hub.overlane("invite", name))[0].ticket);
  return node;
}

const pump = await colleague("pump");
const browser = await new Browser(["--hide-scrollbars"]).start();
const page = await browser.context.newPage();
page.on("pageerror", (error) => assert.fail(error));
await page.setViewportSize({ width: 1200, height: 700 });
await page.goto(await hub.dashboard());

/** @param {string} name */
const press = (name) => page.getByRole("button", { name, exact: true }).first().click();

/** @type {(selector: string, hasText: RegExp) => Promise<void>} */
const shows = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor()
  .catch(async () => assert.fail(`${selector} lacks ${hasText}: ${await page.locator(selector).allTextContents()}`));

/**
 * Both outputs of a command on the hub, as text.
 * @param {string[]} words
 */
async function said(...words) {
  const { stdout, stderr } = await promisify(execFile)(program, ["--home", hub.home, ...words], { maxBuffer: 1 << 22 });
  return stdout + stderr;
}

await test("a group shows all its members and who is here, and a listener names its group", async () => {
  await hub.overlane("group", "create", "plant");
  await hub.overlane("group", "invite", "plant", "--all");
  await pump.overlane("group", "join", "plant");
  const absent = await Promise.all(Array.from({ length: 11 }, (_, number) => colleague(`shop-${"abcdefghijk"[number].repeat(4)}`)));
  await hub.overlane("group", "invite", "plant", "--all");
  for (const node of absent) await node.process.stop();
  const listeners = [hub, pump].map((node) => spawn(program, ["--home", node.home, "recv", "--live", "--group", "plant", "--namespace", "heat"], { stdio: "ignore" }));
  try {
    await press("Queues");
    await shows("#consumers", /heat, in the group plant/);
    await press("Overview");
    for (let look = 0; look < 100 && !/pump/.test(await said("group", "who", "plant")); look += 1) await sleep(200);
    await press("Who is here in plant");
    await shows("#dialog", /Here now: 2 of 13.*pump is here.*this node is here.*shop-aaaa.*shop-kkkk/);
    await page.screenshot({ path: join(shots, "messages-room.png") });
    await page.keyboard.press("Escape");
  } finally {
    for (const listener of listeners) listener.kill();
  }
});

await test("the headline counts dropped live messages", async () => {
  for (let sent = 0; sent < 10; sent += 1) await pump.overlane("send", "hub", "--live", "--namespace", "unheard", "21.5").catch(() => {});
  await shows("#figures", /[\d.]+ live\/s dropped/);
});

await test("a download over a slow line shows its progress, and the terminal names its sender", async () => {
  const content = randomBytes(1 << 20);
  writeFileSync(join(pump.home, "photo.bin"), content);
  await pump.overlane("send", "hub", "--file", join(pump.home, "photo.bin"), "--wait", "60");
  await shows("#unread", /photo\.bin/);
  const network = await browser.context.newCDPSession(page);
  /** @param {number} downloadThroughput */
  const limit = (downloadThroughput) => network.send("Network.emulateNetworkConditions", { offline: false, latency: 0, downloadThroughput, uploadThroughput: -1 });
  await network.send("Network.enable");
  await limit(500_000);
  const downloaded = page.waitForEvent("download");
  await press("Download photo.bin");
  await shows("#unread-result", /Downloading… [1-9]\d %/);
  await limit(-1);
  assert.deepEqual(readFileSync(await (await downloaded).path()), content);
  await shows("#unread-result", /Downloaded/);

  const id = await page.getByRole("button", { name: "Download photo.bin" }).getAttribute("data-argument") ?? "";
  assert.ok((await said("queue", "show", id)).includes(`${id}  from pump `));
});

await test("cancelled and rejected messages hide no retryable one, and the line after Retry follows it", async () => {
  await pump.overlane("contact", "block", "hub");
  for (let order = 0; order < 10; order += 1) await hub.send(pump, "refused", "--wait", "60").catch(() => {});
  await pump.overlane("contact", "unblock", "hub");
  await pump.process.stop();
  for (let order = 0; order < 10; order += 1) await hub.send(pump, "mistake", "--wait", "0");
  await hub.overlane("outbox", "cancel", "--to", "pump");
  await hub.send(pump, "the order", "--ttl", "3s", "--wait", "0");
  await shows("#pending", /Not delivered.*the order.*expired.*Retry.*rejected/);
  assert.doesNotMatch(await page.textContent("#pending") ?? "", /cancelled/);

  await press("Retry message to pump");
  if (await page.locator("#dialog").isVisible()) await press("Send again");
  await shows("#pending-result", /sent again, and is (waiting|stored)/);
  await shows("#pending-result", /sent again, and expired/);

  await shows("#pending", /Not delivered.*the order.*expired/);
  await press("Discard message to pump");
  await shows("#dialog", /may still arrive/);
  await press("Discard");
  await page.locator("#pending", { hasText: /expired/ }).waitFor({ state: "detached" });
  await shows("#pending-result", /^Discarded\.$/);
});

await test("a message to a removed member says why it waits, on the page and in `health`", async () => {
  await hub.send(pump, "too late", "--wait", "0");
  await hub.overlane("member", "remove", "pump");
  await shows("#pending", /too late.*cannot be delivered, because the recipient or this node was removed/);
  const health = await said("health");
  assert.ok(health.includes("pump") && !health.includes(pump.did), health);
});

await browser.end();
await hub.process.kill();
end();
