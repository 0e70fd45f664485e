// The daemons and tabs of one test.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { serve } from "../example/server.mjs";
import { Tab } from "./browser.mjs";
import { Daemon } from "./daemon.mjs";
import { required, scratch } from "./support.mjs";

/** @import { Browser } from "puppeteer-core" */
/** @import { OpenOptions } from "../../../clients/javascript/index.js" */

/** @typedef {{ name: string, core?: boolean, run: (world: World) => Promise<void> }} Test Core tests also run in Firefox. */

export const MOUNTS = { "/package/": required("PACKAGE"), "/": join(import.meta.dirname, "page") };

/** @param {Uint8Array} bytes */
export const sha256 = (bytes) => createHash("sha256").update(bytes).digest("hex");

/**
 * @param {string} name
 * @param {number} size
 */
export function randomFile(name, size) {
  const path = join(scratch(), name);
  const content = randomBytes(size);
  writeFileSync(path, content);
  return { path, digest: sha256(content) };
}

export class World {
  /** @type {Daemon[]} */
  #daemons = [];
  /** @type {Tab[]} */
  #tabs = [];
  /** @type {(() => unknown)[]} */
  #cleanups = [];

  /**
   * @param {Browser} browser
   * @param {string} url
   */
  constructor(browser, url) {
    this.browser = browser;
    this.url = url;
  }

  /**
   * Serves the test page on a new port, so that the test has its own origin and storage.
   * @param {Browser} browser
   */
  static async create(browser) {
    const server = await serve(MOUNTS);
    const world = new World(browser, server.url);
    world.defer(server.close);
    return world;
  }

  /** @param {() => unknown} cleanup */
  defer(cleanup) {
    this.#cleanups.push(cleanup);
  }

  /** @param {string[]} options Options of `overlane init`. */
  daemon(...options) {
    return this.stoppedDaemon().init(...options);
  }

  /** A daemon without a home yet. */
  stoppedDaemon() {
    const daemon = new Daemon();
    this.#daemons.push(daemon);
    return daemon;
  }

  /** Opens a page without opening a node. */
  async page(url = this.url) {
    const tab = await Tab.at(this.browser, url);
    this.#tabs.push(tab);
    return tab;
  }

  /**
   * @param {string} name
   * @param {OpenOptions} [options]
   */
  async tab(name = "tab", options = {}) {
    const tab = await this.page();
    await tab.open(name, options);
    return tab;
  }

  /** Starts a daemon, and a tab that has joined it. */
  async pair() {
    const [daemon, tab] = await Promise.all([this.daemon(), this.tab()]);
    assert.equal(await tab.join(await daemon.invite()), daemon.did);
    return { daemon, tab };
  }

  /** Starts a team of the server `hub` and the member `ben`. */
  async team() {
    const [hub, ben] = await Promise.all([this.daemon(), this.daemon()]);
    await hub.kill("SIGTERM");
    await hub.start("--enrol", "--team", "--name", "hub");
    await ben.text(["join", await hub.invite("ben")]);
    return { hub, ben };
  }

  /** Checks what every test must satisfy: no page had an uncaught error. */
  verify() {
    assert.deepEqual(this.#tabs.flatMap((tab) => tab.uncaught), []);
  }

  logs() {
    const parts = [...this.#daemons, ...this.#tabs].filter(({ log }) => log);
    return parts.map((part) => `--- ${part.constructor.name} ${part.did}\n${part.log.slice(-6000)}`).join("\n");
  }

  async end() {
    await Promise.all([...this.#tabs.map((tab) => tab.close()), ...this.#daemons.map((daemon) => daemon.kill())]);
    for (const cleanup of this.#cleanups) await cleanup();
  }
}
