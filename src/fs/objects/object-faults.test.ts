/**
 * Requests and responses between the nodes and the database get lost. What was acknowledged stays, appends that are
 * repeated until they succeed are there once, and no row ever names a blob that was released.
 */
// @slow
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { sleep } from "../../ports/clock.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import type { ObjectStore } from "./object-store.ts";

const SEEDS = Number(process.env["ALTHING_LONG"] === "1" ? 200 : 12);

/**
 * Tablets that begin with the names, and in the middle of the folders: so an object and what is counted are in
 * different ones.
 */
const SPLITS = ["0fs\0" + "0n", "0fs\0" + "0n\0" + "0M", "0fs\0" + "0o"];

class Faults extends ObjectWorld {
  readonly prng: Prng;
  readonly stores: readonly ObjectStore[] = [this.store, this.open()];

  constructor(seed: number) {
    super({}, seed % 2 === 0 ? SPLITS : []);
    this.prng = new Prng(seed);
    this.cluster.link.startRecovery();
  }

  /** Of ten messages one is lost, or its response. */
  begin(): void {
    this.cluster.link.onSend = () => {
      const drawn = this.prng.below(20);
      return drawn === 0 ? "lost" : drawn === 1 ? "lost-response" : undefined;
    };
  }

  end(): void {
    this.cluster.link.onSend = () => undefined;
  }

  anyStore(): ObjectStore {
    return this.stores[this.prng.below(this.stores.length)] ?? this.store;
  }

  /** One writer per key. Returns what the object may be at the end: undefined is no object. */
  async write(key: string): Promise<readonly (string | undefined)[]> {
    let possible: readonly (string | undefined)[] = [undefined];
    for (let i = 0; i < 8; i++) {
      const body = this.prng.below(4) === 0 ? undefined : `${key} ${i} ${"·".repeat(this.prng.below(9))}`;
      const name = this.nameOf(key);
      try {
        await (body === undefined ? this.anyStore().delete(name) : this.anyStore().put(this.objectOf(key, body)));
        possible = [body];
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        if (error.retry === "unsafe") possible = [...possible, body]; // otherwise it has certainly not happened
      }
      await sleep(this.cluster.link.clock, this.prng.below(20));
    }
    return possible;
  }

  async append(writer: number): Promise<void> {
    for (let i = 0; i < 5; i++) {
      const text = `<${writer}:${i}>`;
      for (;;) {
        try {
          await this.anyStore().append(this.nameOf("log"), this.contents.store(utf8(text)), { token: text });
          break;
        } catch (error) {
          if (!(error instanceof AlthingError)) throw error;
          await sleep(this.cluster.link.clock, 50);
        }
      }
    }
  }
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))("seed %d: nothing acknowledged is lost", async (seed) => {
  const world = new Faults(seed);
  await world.bucket();
  world.begin();
  const keys = ["a", "b/c", "b/d"];
  const [possible] = await world.until(
    Promise.all([Promise.all(keys.map((key) => world.write(key))), Promise.all([0, 1, 2].map((i) => world.append(i)))]),
    600_000,
  );
  world.end();
  await world.cluster.pass(10_000); // transactions with an unknown outcome are ended by recovery
  for (const [i, key] of keys.entries()) {
    const text = await world.text(key).catch((error: AlthingError) => {
      if (error.details["reason"] === "no-such-object") return undefined;
      throw error;
    });
    expect(possible[i], `${key} is ${text}`).toContain(text);
  }
  const log = await world.text("log");
  expect(
    log
      .match(/<\d:\d>/g)
      ?.sort()
      .join(""),
  ).toBe("<0:0><0:1><0:2><0:3><0:4><1:0><1:1><1:2><1:3><1:4><2:0><2:1><2:2><2:3><2:4>");
  expect(log).toHaveLength(75);
});

test.each([1, 2, 3, 4])(
  "fs-write/guessed-reads, seed %i: of two nodes that guess, one gets each new name, and all are counted",
  async (seed) => {
    const world = new Faults(seed);
    await world.bucket();
    const owners = new Map<string, string>();
    const claim = async (store: ObjectStore, node: number): Promise<void> => {
      for (let i = 0; i < 40; i++) {
        const [key, body] = [i % 8 === 7 ? `in/both ${i}` : `in/${node} ${i}`, `of ${node}`];
        try {
          await store.put(world.objectOf(key, body, { conditions: { ifNoneMatch: "*" } }));
          expect(owners.get(key)).toBeUndefined();
          owners.set(key, body);
        } catch (error) {
          if (!(error instanceof AlthingError)) throw error;
        }
      }
    };
    world.begin();
    await world.until(Promise.all(world.stores.map(claim)), 600_000);
    world.end();
    const sent = (type: string): number => world.cluster.link.sent.filter((request) => request.type === type).length;
    const tablets = seed % 2 === 0 ? 3 : 1; // that one transaction reads
    expect(sent("read"), "reads were guessed").toBeLessThan(tablets * owners.size);
    for (const [key, body] of owners) expect(await world.text(key)).toBe(body);
    const { objects } = await world.until(world.store.list({ bucket: "photos", limit: 100 }));
    expect(await world.until(world.store.usage("photos"))).toEqual({
      objects: objects.length,
      bytes: 4 * objects.length,
    });
  },
);
