// The owner in the lock scenarios. Only its published object keeps it alive.
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteObject, open, released } from "../../../clients/javascript/daemon/index.js";

const { objects } = await open(undefined, { start: false });
let lastFreed = Promise.resolve();

async function work() {
  console.error("lock work begins");
  while (!existsSync("release")) await sleep(20);
  console.error("lock work ends");
}

class Lease extends RemoteObject {
  constructor(/** @type {string} */ name) {
    super();
    this.name = name;
    /** @type {Promise<void>} */
    this.freed = new Promise((resolve) => (this.free = resolve));
  }

  work() {
    return work();
  }

  [released]() {
    console.error(`lock freed by ${this.name}`);
    this.free?.();
  }
}

class Lock extends RemoteObject {
  async acquire(/** @type {string} */ name) {
    console.error(`waiting ${name}`);
    const lease = new Lease(name);
    const turn = lastFreed;
    lastFreed = lease.freed;
    await turn;
    console.error(`lock taken by ${name}`);
    return lease;
  }

  wait() {
    return lastFreed;
  }

  // The default value shows that Python's arguments arrive separately.
  async padded(/** @type {string} */ name, size = 0) {
    return ["x".repeat(size), await this.acquire(name)];
  }

  async dated(/** @type {string} */ name) {
    const lease = await this.acquire(name);
    return { date: new Date(), leases: new Map([[1, lease], [2, lease]]) };
  }

  revoke(/** @type {Lease} */ lease) {
    return objects.revoke(lease, "expired");
  }

  async take(/** @type {string} */ ticket) {
    const lease = await (await objects.redeem(ticket)).acquire("first");
    await work();
    objects.release(lease);
  }
}

console.error(`ticket ${await objects.publish(String(process.env.LOCK_NAME), new Lock())}`);
