// Runs the tests whose names contain one of the arguments, or all of them.
import { setTimeout as sleep } from "node:timers/promises";
import { FIREFOX, launch } from "./browser.mjs";
import example from "./example.test.mjs";
import faults from "./faults.test.mjs";
import groups from "./groups.test.mjs";
import guide from "./guide.test.mjs";
import identity from "./identity.test.mjs";
import lifecycle from "./lifecycle.test.mjs";
import links from "./links.test.mjs";
import live from "./live.test.mjs";
import messages from "./messages.test.mjs";
import names from "./names.test.mjs";
import packaging from "./package.test.mjs";
import pages from "./pages.test.mjs";
import quota from "./quota.test.mjs";
import released from "./released.test.mjs";
import services from "./services.test.mjs";
import shared from "./shared.test.mjs";
import starts from "./starts.test.mjs";
import stores from "./stores.test.mjs";
import { TIMEOUT_MS } from "./support.mjs";
import { World } from "./world.mjs";

const filters = process.argv.slice(2);
const all = [
  messages, links, services, stores, faults, shared, starts, quota, groups, names, guide, identity, pages, packaging, released,
  example, lifecycle, live,
].flat();
const selected = all.filter(({ name, core }) => (filters.length > 0 ? filters.some((it) => name.includes(it)) : core || !FIREFOX));
if (selected.length === 0) {
  console.error(`No test matches. The tests are:\n${all.map(({ name }) => `  ${name}`).join("\n")}`);
  process.exit(2);
}

// A test that fails leaves calls behind, which reject when its tabs close.
process.on("unhandledRejection", (error) => console.error(`note: a pending call failed: ${error}`));

/** Tests spend much of their time waiting for timeouts and disks, so several browsers share them. */
const BROWSERS = Math.min(Number(process.env.BROWSERS ?? 3), selected.length);
const pending = selected.values();
let failed = 0;

/** @param {number} index */
async function runTests(index) {
  const browser = await launch();
  if (index === 0) console.log(await browser.version());
  for (const { name, run } of pending) {
    const start = performance.now();
    const world = await World.create(browser);
    try {
      const timeout = sleep(TIMEOUT_MS, "timed out", { ref: false });
      if ((await Promise.race([run(world), timeout])) === "timed out") throw new Error("timed out");
      world.verify();
      console.log(`ok ${name} (${((performance.now() - start) / 1000).toFixed(1)} s)`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED ${name}\n`, error, `\n${world.logs()}`);
    }
    await world.end();
  }
  await browser.close();
}

await Promise.all(Array.from({ length: BROWSERS }, (_, index) => runTests(index)));
console.log(`peer: ${selected.length - failed} passed, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);
