// Stands for a tab of tab-host.mjs: it prints the tab's console, and its signals and its end become the tab's.
import { existsSync } from "node:fs";
import { connect } from "node:net";
import { createInterface } from "node:readline";

const host = connect(String(process.env.TAB_HOST));
const [options, ...short] = process.argv.slice(2);
host.write(`${options === "short" ? JSON.stringify({ short }) : options}\n`);
process.once("SIGTERM", () => host.write("stop\n"));
const watcher = setInterval(() => existsSync("release") && (clearInterval(watcher), host.write("release\n")), 20).unref();

process.exitCode = 1;
for await (const line of createInterface(host)) {
  const { log, result } = JSON.parse(line);
  if (log !== undefined) console.error(log);
  if (result !== undefined) process.stdout.write(result, () => (process.exitCode = 0));
}
