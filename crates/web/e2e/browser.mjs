// The system's Chromium or Firefox, and tabs that run a node.
import { readdirSync, readFileSync } from "node:fs";
import { loadTool, required, scratch, TIMEOUT_MS } from "./support.mjs";

/** @import { Browser, Page } from "puppeteer-core" */
/** @import { OpenOptions, OverlaneNode } from "../../../clients/javascript/index.js" */

/** @type {typeof import("puppeteer-core")} */
const puppeteer = loadTool("puppeteer-core");

export const FIREFOX = process.env.ENGINE === "firefox";

/**
 * Starts a browser with a fresh profile and default WebRTC settings. Puppeteer turns Firefox's background services off.
 * @param {Record<string, unknown>} [extraPrefsFirefox]
 */
export function launch(extraPrefsFirefox) {
  const common = { userDataDir: scratch(), protocolTimeout: TIMEOUT_MS, timeout: TIMEOUT_MS, acceptInsecureCerts: true };
  const firefox = { executablePath: process.env.FIREFOX ?? "/usr/bin/firefox-esr", extraPrefsFirefox };
  if (FIREFOX) return puppeteer.launch({ ...common, browser: "firefox", ...firefox });
  const args = ["--disable-background-networking", "--disable-component-update", "--disable-gpu"];
  // Root cannot use the sandbox.
  if (process.getuid?.() === 0) args.push("--no-sandbox");
  return puppeteer.launch({ ...common, executablePath: required("CHROMIUM"), args });
}

/**
 * Sends SIGKILL to every process of the browser that runs pages.
 * @param {Browser} browser
 */
export function killTabs(browser) {
  let killed = 0;
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    try {
      const group = Number(readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1)?.split(" ")[2]);
      const command = readFileSync(`/proc/${pid}/cmdline`, "utf8").replaceAll("\0", " ");
      const runsPages = FIREFOX ? /-contentproc .* tab *$/.test(command) : command.includes("--type=renderer");
      if (group === browser.process()?.pid && runsPages && process.kill(Number(pid), "SIGKILL")) killed += 1;
    } catch {
      // The process has already exited.
    }
  }
  if (killed === 0) throw new Error("found no tab process to kill");
}

export class Tab {
  did = "";
  didKey = "";
  /** Console output and uncaught errors, which a failed test prints. */
  log = "";
  /** @type {unknown[]} */
  uncaught = [];

  /** @param {Page} page */
  constructor(page) {
    this.page = page;
    page.setDefaultTimeout(TIMEOUT_MS * 0.75);
    page.on("console", (message) => (this.log += `${message.text()}\n`));
    page.on("pageerror", (error) => {
      // Firefox reports its own connection diagnostics as page errors.
      if (!/WebRTC: ICE failed|connection to (the server at )?ws:/.test(String(error))) this.uncaught.push(error);
      this.log += `uncaught: ${error instanceof Error ? error.stack : error}\n`;
    });
    // Puppeteer reports a killed tab as an error event.
    page.on("error", () => {});
  }

  /**
   * @param {Browser} browser
   * @param {string} url
   */
  static async at(browser, url) {
    const tab = new Tab(await browser.newPage());
    await tab.page.goto(url);
    return tab;
  }

  /**
   * Opens a node in the test page. Returns whether its identity is new.
   * @param {string} name
   * @param {OpenOptions} [options]
   */
  async open(name, options = {}) {
    const opened = await this.run(async (_, name, options) => {
      const { did, didKey, created } = (window.node = await window.overlane.open(name, options));
      return { did, didKey, created };
    }, name, options);
    this.did = opened.did;
    this.didKey = opened.didKey;
    return opened.created;
  }

  /**
   * Runs a function in the test page. Arguments and the result are JSON, and an error keeps its code.
   * @template {unknown[]} A
   * @template R
   * @param {(node: OverlaneNode, ...args: A) => R} operation
   * @param {A} args
   * @returns {Promise<Awaited<R>>}
   */
  async run(operation, ...args) {
    const { value, error } = JSON.parse(String(await this.page.evaluate(`run(${operation}, ${JSON.stringify(args)})`)));
    if (error) throw Object.assign(new Error(error.message), error);
    return value;
  }

  /**
   * Gives the page a function `report`, which resolves once `record` has had its arguments. In Firefox, each call out
   * of a page takes several round trips, so reports travel in batches.
   * @param {(...texts: string[]) => void} record
   */
  async onReport(record) {
    if (!FIREFOX) return this.page.exposeFunction("report", record);
    await this.page.exposeFunction("reportBatch", (/** @type {string} */ batch) => {
      for (const texts of JSON.parse(batch)) record(...texts);
    });
    await this.run(() => {
      /** @type {string[][]} */
      const waiting = [];
      let sent = Promise.resolve();
      const flush = () => Reflect.get(window, "reportBatch")(JSON.stringify(waiting.splice(0)));
      Reflect.set(window, "report", (/** @type {string[]} */ ...texts) => {
        if (waiting.push(texts) === 1) sent = sent.then(flush);
        return sent;
      });
    });
  }

  /** @param {string} ticket */
  join(ticket) {
    return this.run((node, ticket) => node.join(ticket), ticket);
  }

  /**
   * Sends a message and returns its final state.
   * @param {string} to
   * @param {string} text
   */
  deliver(to, text) {
    return this.run(async (node, to, text) => (await node.outcome((await node.send(to, text)).id)).state, to, text);
  }

  /**
   * Receives and acknowledges `count` messages.
   * @param {number} count
   */
  receive(count) {
    return this.run(async (node, count) => {
      const received = [];
      const acks = [];
      for await (const message of node.messages()) {
        const { id, from, sealed, mail, attempt, namespace } = message;
        acks.push(message.ack());
        if (received.push({ id, from, sealed, mail, attempt, namespace, text: message.text() }) === count) break;
      }
      await Promise.all(acks);
      return received;
    }, count);
  }

  links() {
    return this.run((node) => node.status().links);
  }

  async close() {
    // A killed tab may be gone already.
    await this.page.close().catch(() => {});
  }
}
