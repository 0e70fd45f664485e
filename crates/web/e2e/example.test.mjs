// The chat example, started as its command starts it, and used with the keyboard.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { required, scratch } from "./support.mjs";
import { randomFile, sha256 } from "./world.mjs";

/** @import { Page } from "puppeteer-core" */

const HOSTILE = '<img src=x onerror="document.title=1"> <b>bold?</b>';

/** @param {import("./world.mjs").World} world */
async function startExample(world) {
  const child = spawn(process.execPath, [join(import.meta.dirname, "../example/start.mjs")], {
    env: { ...process.env, EXAMPLE_HOME: join(scratch(), "home") },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  world.defer(() => child.kill() && exited);
  for await (const line of createInterface(child.stdout)) if (line.startsWith("Open ")) return line.slice(5);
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
  const overflowing = await page.$$eval("html, nav, #log", (all) => all.filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.tagName));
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
      const { page: ann } = await world.page(await startExample(world));
      await ann.setViewport({ width: 1000, height: 680 });
      await shows(ann, "status", "Online");
      assert.equal(await ann.evaluate(() => location.hash), "");
      const { page: ben } = await world.page(await ann.$eval("a#second", (link) => link.href));
      await ben.setViewport({ width: 360, height: 640 });
      await shows(ben, "status", "Online");
      await ben.keyboard.type(`${HOSTILE}\n`);
      await shows(ben, "log", "delivered");

      await shows(ann, "log", HOSTILE);
      assert.equal(await ann.$("#log img, #log b"), null);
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
      await tabTo(ben, "#ticket");
      await ben.keyboard.type("nonsense\n");
      await shows(ben, "problem", "ticket/malformed");
      await ben.emulateMediaFeatures([{ name: "prefers-color-scheme", value: "dark" }]);
      await inspect(ben, "phone-people");
      await ann.bringToFront();
      await inspect(ann, "desktop");
    },
  },
];
