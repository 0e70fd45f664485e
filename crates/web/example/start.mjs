// Serves the chat page. Without a ticket as its argument, it also runs a daemon for the tabs to join, with a room.
import { execFile, execFileSync, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { serve } from "./server.mjs";

const { OVERLANE = "overlane", EXAMPLE_HOME = "example-home", PACKAGE = "node_modules/overlane" } = process.env;
const port = Number(process.env.PORT ?? 7481);

const ROOM = "lobby";

/**
 * Invites a tab to the room, and resolves to the ticket.
 * @param {URL} url
 */
async function invite(url) {
  const key = url.searchParams.get("key") ?? "";
  if (url.pathname !== "/invitation" || !/^did:key:\w+$/.test(key)) throw new Error("not an invitation");
  return (await promisify(execFile)(OVERLANE, ["--home", EXAMPLE_HOME, "group", "invite", ROOM, key, "--history"])).stdout.trim();
}

/** Starts a daemon that ends with this program, and returns its ticket. */
function startDaemon() {
  /** @param {string[]} args */
  const overlane = (...args) => execFileSync(OVERLANE, ["--home", EXAMPLE_HOME, ...args], { encoding: "utf8", stdio: "pipe" });
  // The room is public: every tab that loads the page may join.
  if (!existsSync(join(EXAMPLE_HOME, "config.toml"))) overlane("init", "--open", "--listen", `127.0.0.1:${port + 1}`);
  const daemon = spawn(OVERLANE, ["--home", EXAMPLE_HOME, "run"], { stdio: ["ignore", "ignore", "inherit"] });
  daemon.on("exit", (code) => process.exit(code ?? 1));
  process.on("exit", () => daemon.kill());
  overlane("health", "--wait", "30");
  const { groups } = JSON.parse(overlane("--json", "group", "list"));
  if (!groups.some((/** @type {{ name: string }} */ { name }) => name === ROOM)) overlane("group", "create", ROOM);
  console.log(`Post to the room with: ${OVERLANE} --home ${EXAMPLE_HOME} group post ${ROOM} TEXT`);
  console.log(`Read what tabs send to the daemon with: ${OVERLANE} --home ${EXAMPLE_HOME} recv`);
  return overlane("invite").trim();
}

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(0));
try {
  const post = process.argv[2] ? undefined : invite;
  const server = await serve({ "/package/": PACKAGE, "/": join(import.meta.dirname, "page") }, { port, post });
  const ticket = process.argv[2] ?? startDaemon();
  console.log(`Open ${server.url}#${new URLSearchParams({ join: ticket })}`);
  console.log("Press Ctrl-C to stop.");
} catch (error) {
  const { code, message } = /** @type {NodeJS.ErrnoException} */ (error);
  console.error(code === "EADDRINUSE" ? `Port ${port} is in use. Set PORT to choose another.` : message);
  process.exit(1);
}
