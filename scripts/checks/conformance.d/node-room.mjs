// The owner or a guest of the room scenarios.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { OverlaneError, RemoteObject, currentCall, open, released } from "../../../clients/javascript/daemon/index.js";

/** @import { Remote } from "../../../clients/javascript/daemon/index.js" */

const { ROOM_GUEST: NAME, ROOM_TICKET = "" } = process.env;
const VALUES = [null, 2n ** 64n - 1n, -7, [20, 1.5, 0.1], "\ufeffé", new Map([[1, "one"]]), { Ok: 3 }];
const { objects } = await open(undefined, { start: false });
/** @type {Set<Seat>} */
const seats = new Set();

class Listener extends RemoteObject {
  heard(/** @type {string} */ sender, /** @type {string} */ text) {
    console.error(`${NAME} heard ${sender} ${text}`);
  }
}

class Seat extends RemoteObject {
  constructor(/** @type {string} */ name, /** @type {Remote<Listener>} */ listener) {
    super();
    this.name = name;
    this.listener = listener;
    seats.add(this);
  }

  async say(/** @type {string} */ text) {
    console.error(`said ${this.name} ${text}`);
    await Promise.all([...seats].map((seat) => seat.listener.heard.tryNotify(this.name, text)));
  }

  [released]() {
    seats.delete(this);
    objects.release(this.listener);
    console.error(`freed ${this.name}`);
  }
}

class Room extends RemoteObject {
  join(/** @type {string} */ name, /** @type {Remote<Listener>} */ listener) {
    return new Seat(name, listener);
  }

  echo(/** @type {unknown[]} */ ...values) {
    return values;
  }

  remove(/** @type {Seat} */ seat) {
    return objects.revoke(seat, "removed by the host");
  }

  /** Only a repeat of this call is answered. */
  async hold(/** @type {string} */ name) {
    const { isRepeat, signal } = currentCall() ?? assert.fail();
    if (isRepeat) return;
    console.error(`holding ${name}`);
    await once(signal, "abort");
  }
}

async function visit(/** @type {string} */ name) {
  const untyped = await objects.redeem(ROOM_TICKET), room = /** @type {Remote<Room>} */ (untyped);
  /** @type {Remote<Seat>} */
  let seat;
  /** @type {Record<string, () => unknown>} */
  const commands = {
    join: async () => (seat = await room.join(name, new Listener())),
    say: () => Promise.all(Array.from({ length: 10 }, (_, number) => seat.say(String(number)))),
    echo: async () => assert.deepEqual(await room.echo(...VALUES), VALUES),
    leave: () => objects.release(seat),
    remove: () => room.remove(seat),
  };
  for await (const command of createInterface(process.stdin)) {
    try {
      await (Object.hasOwn(commands, command) ? commands[command]() : untyped[command](name));
      console.error(`${name} done ok`);
    } catch (error) {
      if (!(error instanceof OverlaneError)) throw error;
      console.error(`${name} done ${error.code} ${error.message}`);
    }
  }
}

if (NAME) await visit(NAME);
else console.error(`ticket ${await objects.publish("room", new Room())}`);
