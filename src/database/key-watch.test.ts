/** Watches over real leaders of tablets in memory: transactions over several of them, and messages that are lost. */

import { describe, expect, it } from "vitest";
import { Prng } from "../base/prng.ts";
import { uncaughtErrors } from "../sim/testing/uncaught-errors.ts";
import type { KeyChange, KeyWatch } from "./key-watch.ts";
import { LOST_PAUSE_MS, WATCHED_KEYS_MAX } from "./key-watch.ts";
import { MemoryCluster } from "./testing/memory-database.ts";

const KEYS = ["a", "h", "n", "t"];
const UNAVAILABLE = { type: "unavailable", why: "a test" } as const;

/** A program that reads a key only after a notification of it, or when nothing is watched. */
class Follower {
  readonly seen = new Map<string, unknown>();
  readonly news: KeyChange[] = [];
  readonly watch: KeyWatch;
  readonly #cluster: MemoryCluster;
  #reading: Promise<void> = Promise.resolve();

  constructor(cluster: MemoryCluster) {
    this.#cluster = cluster;
    this.watch = cluster.databaseOf(cluster.newGateway()).watch((news) => {
      this.news.push(news);
      this.follow(news.type === "lost" ? KEYS : KEYS.filter((key) => key === news.key));
    });
  }

  follow(keys: readonly string[]): void {
    this.#reading = this.#reading.then(() => this.#follow(keys));
  }

  async #follow(keys: readonly string[]): Promise<void> {
    const isWatched = await this.watch.add(keys).catch(() => false);
    for (const key of keys) this.seen.set(key, await this.#cluster.db.get(key));
    if (!isWatched) this.#cluster.link.clock.timer(1_000, () => this.follow(keys));
  }
}

describe("KeyWatch", () => {
  it("key-watch/no-missed-change: a client that reads after each notification ends with the last values, whatever is lost", async () => {
    for (let seed = 1; seed <= 8; seed++) {
      const prng = new Prng(seed);
      const cluster = new MemoryCluster(["g", "m"]);
      const follower = new Follower(cluster);
      const faults = prng.below(2) * 0.2;
      cluster.link.onSend = ({ type }) => {
        if (type !== "watch" || prng.unit() >= faults) return undefined;
        return prng.below(2) === 0 ? "lost-response" : UNAVAILABLE;
      };
      follower.follow(KEYS);
      const last = new Map<string, unknown>();
      for (let write = 0; write < 30; write++) {
        const keys = KEYS.filter(() => prng.below(3) === 0);
        await cluster.until(
          cluster.db.transaction((tx) => {
            for (const key of keys) {
              if (write % 7 === 6) tx.delete(key);
              else tx.put(key, write);
            }
          }),
        );
        for (const key of keys) last.set(key, write % 7 === 6 ? undefined : write);
        await cluster.pass(prng.below(prng.below(10) === 0 ? 3_000 : 20));
      }
      cluster.link.onSend = () => undefined;
      await cluster.pass(10_000); // a response that was lost is noticed after seven seconds
      for (const [key, value] of last) expect(follower.seen.get(key), `seed ${seed}, ${key}`).toBe(value);
      if (faults === 0) expect(follower.news.filter(({ type }) => type === "lost")).toEqual([]);
      follower.watch.close();
    }
  });

  it("key-watch/reported-once: reports a change immediately, and once", async () => {
    const cluster = new MemoryCluster(["g"]);
    const news: KeyChange[] = [];
    const watch = cluster.db.watch((told) => void news.push(told));
    expect(await cluster.until(watch.add(["a", "h"]))).toBe(true);
    await cluster.pass(12_000);
    expect(news).toEqual([]);
    await cluster.until(cluster.db.put("h", 1));
    await cluster.pass(10);
    expect(news).toEqual([{ type: "changed", key: "h" }]);
    await cluster.until(cluster.db.put("h", 2));
    await cluster.pass(100);
    expect(news).toHaveLength(1);
    watch.close();
    await cluster.until(cluster.db.put("a", 1));
    await cluster.pass(100);
    expect(news).toHaveLength(1);
  });

  it("key-watch/no-missed-change: adding a watched key again keeps a change that is not reported yet", async () => {
    const cluster = new MemoryCluster();
    const news: KeyChange[] = [];
    const watch = cluster.db.watch((change) => void news.push(change));
    cluster.link.onSend = ({ type }) => (type === "watch" ? UNAVAILABLE : undefined);
    await cluster.until(watch.add(["a"]));
    await cluster.until(cluster.db.put("a", 1));
    await cluster.until(watch.add(["a"]));
    cluster.link.onSend = () => undefined;
    await cluster.pass(1_000);
    expect(news).toEqual([{ type: "changed", key: "a" }]);
    watch.close();
  });

  it("key-watch/bounded-load: makes few calls for many keys, and rejects too many", async () => {
    const cluster = new MemoryCluster();
    const watch = cluster.db.watch(() => undefined);
    const names = Array.from({ length: WATCHED_KEYS_MAX }, (_, i) => `key ${i}`);
    for (let from = 0; from < names.length; from += 100)
      expect(await cluster.until(watch.add(names.slice(from, from + 100)))).toBe(true);
    expect(await cluster.until(watch.add(["one more"]))).toBe(false);
    await cluster.pass(1_000);
    const isWatch = ({ type }: { readonly type: string }): boolean => type === "watch";
    expect(cluster.link.sent.filter(isWatch).length).toBeLessThan(12);
    watch.close();
  });

  it("counts a key once toward the limit, however often it is added", async () => {
    const cluster = new MemoryCluster();
    const watch = cluster.db.watch(() => undefined);
    const names = Array.from({ length: WATCHED_KEYS_MAX }, (_, i) => `key ${i}`);
    expect(await cluster.until(watch.add([...names, "key 0"]))).toBe(true);
    expect(await cluster.until(watch.add(names))).toBe(true);
    expect(await cluster.until(watch.add(["key 0", "one more"]))).toBe(false);
    watch.close();
  });

  it("reports `lost` when no node responds, pauses, and can be used again", async () => {
    const cluster = new MemoryCluster();
    const news: KeyChange[] = [];
    const watch = cluster.db.watch((told) => void news.push(told));
    cluster.link.onSend = ({ type }) => (type === "watch" ? UNAVAILABLE : undefined);
    expect(await cluster.until(watch.add(["a"]))).toBe(true);
    await cluster.pass(2_000); // an election would be over
    expect(news).toEqual([{ type: "lost" }]);
    expect(await cluster.until(watch.add(["a"]))).toBe(false);
    cluster.link.onSend = () => undefined;
    await cluster.pass(LOST_PAUSE_MS);
    expect(await cluster.until(watch.add(["a"]))).toBe(true);
    await cluster.until(cluster.db.put("a", 1));
    await cluster.pass(100);
    expect(news.at(-1)).toEqual({ type: "changed", key: "a" });
    watch.close();
  });
});

it("a listener that throws is still told of the other keys", async () => {
  const uncaught = uncaughtErrors();
  const cluster = new MemoryCluster();
  const watch = cluster.db.watch((change) => {
    throw new Error(change.type === "changed" ? JSON.stringify(change.key) : change.type);
  });
  await cluster.until(watch.add(["a", "b"]));
  for (const key of ["a", "b"]) {
    await cluster.until(cluster.db.put(key, 1));
    await cluster.pass(1_000);
  }
  watch.close();
  expect(uncaught.map(String)).toEqual(['Error: "a"', 'Error: "b"']);
});
