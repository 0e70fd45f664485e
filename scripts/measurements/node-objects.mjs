// Measures calls between two Node.js programs, each with its own daemon, which drop the objects that they get.
//
//   scripts/packaging/npm-dependencies
//   node scripts/measurements/node-objects.mjs PROGRAM [--calls N] [--heap-mb N] [--release] [--client PATH] [KIND…]
//
// A KIND is `plain`, `callback` or `result`. --heap-mb fills both heaps with small objects, --release releases every
// handle explicitly, and --client names another release's daemon/index.js. A full table fails the run.
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { parseArgs } from "node:util";

const IN_FLIGHT = 64;
const { values: options, positionals: [program, ...kinds] } = parseArgs({
  allowPositionals: true,
  options: {
    calls: { type: "string", default: "1000000" },
    "heap-mb": { type: "string", default: "0" },
    release: { type: "boolean" },
    client: { type: "string" },
  },
});
/** @type {typeof import("../../clients/javascript/daemon/index.js")} */
const { RemoteObject, open } = await import(options.client ? resolve(options.client) : "../../clients/javascript/daemon/index.js");

export const ballast = /** @type {object[]} */ ([]);
while (process.memoryUsage().heapUsed < Number(options["heap-mb"]) * 1e6) {
  ballast.push(Array.from({ length: 10_000 }, (_, id) => ({ id, name: `customer ${id}`, orders: [id] })));
}
const home = mkdtempSync(join(tmpdir(), "overlane-"));
const node = await open(home, { program: resolve(program) });
const delays = monitorEventLoopDelay();
delays.enable();
let cpuBefore = process.cpuUsage();

class Service extends RemoteObject {
  add(/** @type {number} */ left, /** @type {number} */ right) { return left + right; }
  take(/** @type {object} */ remote) { if (options.release) node.objects.release(remote); }
  make() { return new RemoteObject(); }

  /** Describes this process since the last report. */
  report() {
    const { user, system } = process.cpuUsage(cpuBefore);
    const pauseMs = Math.round(delays.max / 1e6);
    cpuBefore = process.cpuUsage();
    delays.reset();
    const cpuUs = Math.round((user + system) / Number(options.calls));
    return `${cpuUs} µs of CPU a call, longest pause ${pauseMs} ms, heap ${Math.round(process.memoryUsage().heapUsed / 1e6)} MB`;
  }
}

async function measure(/** @type {string} */ ticket) {
  const local = new Service();
  const remote = await node.objects.redeem(ticket);
  /** @type {Record<string, () => Promise<unknown>>} */
  const calls = {
    plain: () => remote.add(1, 2),
    callback: () => remote.take(new RemoteObject()),
    result: async () => local.take(await remote.make()),
  };
  await Promise.all([local.report(), remote.report()]);
  for (const kind of kinds.length > 0 ? kinds : Object.keys(calls)) {
    const startMs = performance.now();
    let left = Number(options.calls);
    await Promise.all(Array.from({ length: IN_FLIGHT }, async () => {
      while (left-- > 0) await calls[kind]();
    }));
    const rate = Math.round(Number(options.calls) / (performance.now() - startMs) * 1000);
    console.log(`${kind}: ${rate} calls/s\n  caller: ${local.report()}\n  owner: ${await remote.report()}`);
  }
}

try {
  if (process.send) {
    process.send(await node.objects.publish("service", new Service()));
    await once(process, "disconnect");
  } else {
    const owner = fork(process.argv[1], process.argv.slice(2));
    const [ticket] = await once(owner, "message");
    await measure(ticket).finally(() => owner.disconnect());
  }
} finally {
  await node.close();
  rmSync(home, { recursive: true });
}
