// The chat example, started as its command starts it, and used with the keyboard.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { required, scratch, until } from "./support.mjs";
import { randomFile, sha256 } from "./world.mjs";

/** @import { Page } from "puppeteer-core" */

const HOSTILE = '<img src=x onerror="document.title=1"> <b>bold?</b>';

/**
 * @param {import("./world.mjs").World} world
 * @param {{ home?: string, port?: number, args?: string[] }} [options]
 */
async function startExample(world, { home = join(scratch(), "home"), port = 7481, args = [] } = {}) {
  const child = spawn(process.execPath, [join(import.meta.dirname, "../example/start.mjs"), ...args], {
    env: { ...process.env, EXAMPLE_HOME: home, PORT: String(port) },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const stop = () => child.kill() && exited;
  world.defer(stop);
  for await (const line of createInterface(child.stdout)) if (line.startsWith("Open ")) return { url: line.slice(5), stop };
  throw new Error("the example did not start");
}

/**
 * @param {Page} page
 * @param {string} id
 * @param {string} text
 */
async function shows(page, id, text) {
  await page.bringToFront();
  await page.waitForFunction((id, text) => document.getElementById(id)?.textContent?.includes(text), { polling: 50 }, id, text)
    .catch(async () => assert.fail(`#${id} does not show ${text}:\n${await page.evaluate(() => document.body.innerText)}`));
}

/**
 * Presses Tab until an element has the focus.
 * @param {Page} page
 * @param {string} selector
 */
async function tabTo(page, selector) {
  for (let presses = 0; presses < 40; presses++) {
    await page.keyboard.press("Tab");
    if (await page.evaluate((selector) => document.activeElement?.matches(selector), selector)) return;
  }
  assert.fail(`the keyboard does not reach ${selector}`);
}

/**
 * Saves a screenshot, and checks accessibility and that nothing scrolls sideways.
 * @param {Page} page
 * @param {string} name
 */
async function inspect(page, name) {
  mkdirSync(required("SHOTS"), { recursive: true });
  await page.screenshot({ path: `${required("SHOTS")}/chat-${name}.png` });
  const overflowing = await page.$$eval("html, nav, dialog, #log", (all) => all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.tagName));
  assert.deepEqual(overflowing, []);
  await page.evaluate(readFileSync(required("AXE"), "utf8"));
  const violations = await page.evaluate(`axe.run({ runOnly: ["wcag2a", "wcag2aa", "wcag21aa", "wcag22aa"] })
    .then(({ violations }) => violations.map(({ id, nodes }) => id + ": " + nodes[0].html))`);
  assert.deepEqual(violations, []);
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "the example: chat and file drop",
    async run(world) {
      const { page: ann } = await world.page((await startExample(world)).url);
      await ann.setViewport({ width: 1000, height: 680 });
      await shows(ann, "status", "Online");
      assert.equal(await ann.evaluate(() => location.hash), "");
      await shows(ann, "title", "# lobby");
      await ann.waitForSelector("body:not(.loading) #text:focus");
      assert.doesNotMatch(await ann.evaluate(() => document.body.innerText), /did:key|[0-9a-f]{40}/);
      await inspect(ann, "first");
      await ann.type("#first-name", "Ann\n");
      await ann.keyboard.type("Good morning!\n");
      const { page: ben } = await world.page(await ann.$eval("a#second", (link) => link.href));
      await ben.setViewport({ width: 360, height: 640 });
      await shows(ben, "status", "Online");
      await shows(ben, "title", `Ann ${await ann.$eval("#did", (code) => code.textContent?.slice(0, 8))}`);
      await ben.type("#first-name", "<b>Ben\u202e</b>\n");
      await ben.keyboard.type(`${HOSTILE}\n`);
      await shows(ben, "log", "delivered");

      await shows(ann, "peers", "<b>Ben</b>");
      await tabTo(ann, "#peers button:has(.unread)");
      await ann.keyboard.press("Enter");
      await shows(ann, "log", HOSTILE);
      assert.equal(await ann.$("img, b"), null);
      await ann.keyboard.type(`${"long".repeat(20)}\n`);
      const { path, digest } = randomFile("<i>plan\u202efdp.html", 200_000);
      const chooser = ann.waitForFileChooser();
      await tabTo(ann, "#attach");
      await ann.keyboard.press("Enter");
      await (await chooser).accept([path]);
      await ann.evaluate(() => {
        const dataTransfer = new DataTransfer();
        dataTransfer.items.add(new File(["notes"], "dropped.txt"));
        document.body.dispatchEvent(new DragEvent("drop", { dataTransfer, bubbles: true, cancelable: true }));
      });
      await shows(ben, "log", "dropped.txt (5 B)");
      await shows(ben, "log", "<i>plan_fdp.html (200 kB)");

      await ben.reload();
      await shows(ben, "status", "Online");
      assert.equal((await ben.$$(".entry")).length, 4);
      const downloadPath = scratch();
      const session = await world.browser.target().createCDPSession();
      await session.send("Browser.setDownloadBehavior", { behavior: "allowAndName", downloadPath, eventsEnabled: true });
      const saved = new Promise((resolve) => session.on("Browser.downloadProgress", ({ state, guid }) => state === "completed" && resolve(guid)));
      await tabTo(ben, "a[download$=html]");
      await ben.keyboard.press("Enter");
      assert.equal(sha256(readFileSync(join(downloadPath, await saved))), digest);
      await inspect(ben, "phone");

      await tabTo(ben, "#toggle");
      await ben.keyboard.press("Enter");
      await inspect(ben, "phone-people");
      await tabTo(ben, "#open-settings");
      await ben.keyboard.press("Enter");
      await tabTo(ben, "#ticket");
      await ben.keyboard.type("nonsense\n");
      await shows(ben, "settings-problem", "ticket/malformed");
      await ben.emulateMediaFeatures([{ name: "prefers-color-scheme", value: "dark" }]);
      await inspect(ben, "phone-settings");
      await ann.bringToFront();
      await inspect(ann, "desktop");
    },
  },
  {
    name: "the example: a room in two tabs, and offline",
    async run(world) {
      const daemon = world.stoppedDaemon(), place = { home: daemon.home, port: 7471 };
      const { url, stop } = await startExample(world, place);
      const notes = Array.from({ length: 60 }, (_, number) => `Build ${number + 101} has passed.`);
      await daemon.text(["group", "post", "lobby", "--lines"], `${notes.toSpliced(30, 0, HOSTILE).join("\n")}\n`);
      await daemon.text(["group", "post", "lobby", "--lines"], "Release candidate 2 is out.\nWho tests it on the train?\n");
      const { page: wide } = await world.page(url);
      await wide.setViewport({ width: 1000, height: 680 });
      await shows(wide, "rooms", "# lobby");
      await shows(wide, "log", "on the train?");
      assert.deepEqual([(await wide.$$(".entry")).length, await wide.$("#log img, #log b")], [50, null]);
      await wide.click("#log button");
      await shows(wide, "log", notes[0]);
      assert.deepEqual([(await wide.$$(".entry")).length, await wide.$("#log button")], [63, null]);

      const { page: narrow } = await world.page(url);
      await narrow.setViewport({ width: 360, height: 640 });
      await shows(narrow, "log", "on the train?");
      await inspect(narrow, "first-phone");
      await narrow.type("#first-name", "Ann\n");
      await shows(wide, "me", "Ann");
      await narrow.bringToFront();
      await narrow.keyboard.type("I will. We leave in five minutes.\n");
      await shows(wide, "log", "five minutes");
      await shows(wide, "log", "sent");
      await daemon.text(["group", "post", "lobby", "Thanks! Tell us how the tunnels go."]);
      await shows(wide, "log", "the tunnels");

      await wide.evaluate(() => navigator.serviceWorker.ready.then(() => {}));
      await stop();
      await until("the daemon has stopped", () => daemon.text(["health"]).then(() => false, () => true));
      await wide.reload();
      await shows(wide, "log", "the tunnels");
      await wide.keyboard.type("No signal here, and the room still opens.\n");
      await shows(wide, "log", "waiting");
      await shows(wide, "status", "Offline");
      await inspect(wide, "room");
      await shows(narrow, "log", "No signal here");
      await inspect(narrow, "room-phone");

      await wide.close();
      await startExample(world, place);
      await narrow.evaluate(() => dispatchEvent(new Event("online")));
      await narrow.waitForFunction(() => !document.querySelector(".waiting"), { polling: 50 });
      assert.equal((await daemon.text(["group", "log", "lobby", "--from", "60"])).split("No signal here").length, 2);
    },
  },
  {
    name: "the example: who is here and who is typing",
    async run(world) {
      const { url } = await startExample(world, { port: 7461 });
      const { page: ann } = await world.page(url);
      await ann.setViewport({ width: 1000, height: 680 });
      await shows(ann, "title", "# lobby");
      await ann.type("#first-name", "Ann\n");
      await ann.type("#text", "Who is in today?\n");
      const { page: ben } = await world.page(await ann.$eval("a#second", (link) => link.href));
      await ben.setViewport({ width: 360, height: 640 });
      await shows(ben, "rooms", "# lobby");
      await ben.type("#first-name", "<b>Ben\u202e</b>\n");
      /** @type {(page: Page) => Promise<string>} */
      const notice = (page) => page.$eval("#typing", (line) => line.textContent ?? "");
      /** @type {(typist: Page, reader: Page) => Promise<string>} */
      const typeUntilShown = (typist, reader) => until("the notice is shown", async () => {
        await typist.$eval("textarea", (text) => Object.assign(text, { value: "I am" }).dispatchEvent(new Event("input")));
        return notice(reader);
      });

      await ben.click("#toggle");
      await ben.click("#rooms button");
      await shows(ben, "here", "Ann");
      assert.match(await typeUntilShown(ben, ann), /^<b>Ben<\/b> [0-9a-f]{8} is typing…$/);
      assert.equal(await ann.$("b"), null);
      await ann.bringToFront();
      await inspect(ann, "typing");
      await ben.bringToFront();
      await ben.type("#text", "\n");
      await shows(ann, "log", "I am");
      await until("the notice has ended", async () => (await notice(ann)) === "");

      // A notice for a person shows only in that conversation, and ends by itself.
      /** @type {(page: Page, other: Page, name: string) => Promise<void>} */
      const writeTo = async (page, other, name) => {
        await page.evaluate((did) => void (location.hash = `to=${did}`), await other.$eval("#did", (code) => code.textContent));
        await shows(page, "title", name);
      };
      await writeTo(ann, ben, "Ben");
      await writeTo(ben, ann, "Ann");
      assert.match(await typeUntilShown(ann, ben), /^Ann [0-9a-f]{8} is typing…$/);
      await inspect(ben, "typing-phone");
      assert.equal(await ben.$eval("#rooms button", (room) => (room.click(), document.getElementById("typing")?.textContent)), "");
      await writeTo(ben, ann, "Ann");
      await until("the notice has expired", async () => (await notice(ben)) === "");

      await ann.$eval("#rooms button", (room) => room.click());
      await shows(ann, "here", "Ben");
      await ben.close();
      await shows(ann, "here", "Nobody else is here");
    },
  },
  {
    name: "the example: a team's names and rooms",
    async run(world) {
      const { hub, ben } = await world.team();
      const { url } = await startExample(world, { port: 7495, args: [await hub.invite("ann")] });
      const { page } = await world.page(url);
      await page.setViewport({ width: 1000, height: 680 });
      await shows(page, "me", "ann");
      await shows(page, "peers", "ben");
      /** @type {(input: string, name: string) => Promise<void>} */
      const choose = async (input, name) => {
        await page.click("#open-settings");
        await page.type(input, `${name}\n`);
        await shows(page, "title", name.toLowerCase());
      };
      await choose("#address", "Ben");
      await page.type("#text", "hello\n");
      assert.equal((await ben.receive(1))[0].text, "hello");

      await hub.json("group", "create", "lunch");
      await hub.json("group", "invite", "lunch", "--all");
      await hub.json("group", "post", "lunch", "noon?");
      await choose("#ticket", "lunch");
      await shows(page, "log", "hub");
      await page.type("#text", "yes\n");
      await shows(page, "log", "sent");
      assert.equal((await hub.json("group", "log", "lunch", "--from", "2")).text, "yes");
      await inspect(page, "team");
    },
  },
];
