import { describe, expect, it } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { rangesOverlap } from "../../keyspace/key-range.ts";
import { collected, MemoryCluster } from "../testing/memory-database.ts";
import { byteValues } from "../value-codec.ts";
import { ChangeLogs } from "./change-logs.ts";
import { areaRange, CHANGE_ROWS, type LogPosition } from "./log-rows.ts";

async function setUp(bytesMax?: number) {
  const cluster = new MemoryCluster();
  const prng = new Prng(7);
  const random = { unit: () => prng.unit(), below: (n: number) => prng.below(n), bytes: () => new Uint8Array() };
  const open = () => new ChangeLogs(cluster.gateway, { clock: cluster.link.clock, random }, { rows: 3, bytes: 50_000 });
  const logs = open();
  const { db } = cluster;
  const log = await cluster.until(db.transaction((tx) => logs.create(tx, { kind: "slot", name: "é" }, bytesMax)));
  const append = (...texts: string[]) =>
    cluster.until(db.transaction((tx) => void texts.map((text) => logs.append(tx, log, utf8(text)))));
  const readAll = async (reader = logs): Promise<string[]> => {
    const texts: string[] = [];
    for (let after: LogPosition | undefined, hasMore = true; hasMore;) {
      const page = await reader.read(log, { after });
      texts.push(...page.entries.map(({ bytes }) => fromUtf8(bytes)));
      [after, hasMore] = [page.end, page.hasMore];
    }
    return texts;
  };
  const maintain = () => cluster.until(logs.maintain((error) => expect.fail(String(error))));
  const storedRows = async () =>
    (await cluster.until(collected(db.withValues(byteValues).scan({ prefix: [CHANGE_ROWS] })))).length;
  return { cluster, db, logs, log, open, append, readAll, maintain, storedRows };
}

describe("ChangeLogs", () => {
  it("changes/commit-order, changes/resolved: orders by commit, also a backlog of many pages", async () => {
    const { cluster, db, logs, log, append, readAll } = await setUp();
    const gates = Array.from({ length: 8 }, () => Promise.withResolvers<void>());
    const open = gates.map(({ promise }, i) =>
      db.transaction(async (tx) => {
        for (const half of "ab") logs.append(tx, log, utf8(`${i}${half}`));
        await promise;
      }),
    );
    await append("first");
    const early = await cluster.until(logs.read(log));
    for (const [i, gate] of [...gates.entries()].reverse()) {
      gate.resolve();
      await cluster.until(open[i]);
    }
    const late = [7, 6, 5, 4, 3, 2, 1, 0].flatMap((i) => [`${i}a`, `${i}b`]);
    const next = await cluster.until(logs.read(log, { after: early.end }));
    expect(next.entries.map(({ bytes }) => fromUtf8(bytes))).toEqual(late.slice(0, 3));
    expect(await cluster.until(readAll())).toEqual(["first", ...late]);
  });

  it("changes/atomic-append: has no entry of a rollback, and returns a long entry whole", async () => {
    const { cluster, db, logs, log, append, readAll } = await setUp();
    await cluster.failureOf(
      db.transaction(async (tx) => {
        logs.append(tx, log, utf8("lost"));
        await tx.flush();
        throw new Error("rollback");
      }),
    );
    const long = "äb".repeat(200_000);
    await append("", long, "z");
    expect(await cluster.until(readAll())).toEqual(["", long, "z"]);
  });

  it("changes/one-sequencer: concurrent readers count each entry once, and one of them acknowledges it", async () => {
    const { cluster, db, logs, log, open, append, readAll, maintain, storedRows } = await setUp();
    const texts = Array.from({ length: 20 }, (_, i) => `entry ${i}`);
    for (const text of texts) await append(text);
    expect(await cluster.until(Promise.all([readAll(open()), readAll(open())]))).toEqual([texts, texts]);
    for (let hasMore = true; hasMore;) {
      const page = await cluster.until(logs.read(log));
      const acknowledge = () => db.transaction((tx) => logs.acknowledge(tx, log, page));
      expect((await cluster.until(Promise.all([acknowledge(), acknowledge()]))).sort((a, b) => +a - +b)).toEqual([
        false,
        true,
      ]);
      ({ hasMore } = page);
    }
    expect(await maintain()).toMatchObject([{ bytes: 0, isInvalid: false }]);
    expect(await storedRows()).toBe(2);
  });

  it("wait() resolves for a commit before or after it, and not without one", async () => {
    const { cluster, logs, log, append } = await setUp();
    const page = await cluster.until(logs.read(log));
    let woken = 0;
    void logs.wait(log, page).then(() => woken++);
    await cluster.pass(1_000);
    expect(woken).toBe(0);
    await append("a");
    await cluster.pass(50);
    expect(woken).toBe(1);
    void logs.wait(log, page).then(() => woken++);
    await cluster.pass(50);
    expect(woken).toBe(2);
  });

  it("maintain() limits a log while the inboxes of others are unavailable, and waits for few timeouts", async () => {
    const { cluster, db, logs, log, append } = await setUp(1_000);
    const create = () => db.transaction((tx) => logs.create(tx, { kind: "slot", name: "other" }));
    const others = await cluster.until(Promise.all(Array.from({ length: 20 }, create)));
    await append("x".repeat(2_000));
    const lost = [...others, "dropped"].map((other) => areaRange("inbox", other));
    cluster.link.onSend = (request) =>
      request.type === "scan" && lost.some((range) => rangesOverlap(range, request.range)) ? "lost" : undefined;
    const failed: (string | undefined)[] = [];
    const maintain = () => logs.maintain((_, other) => failed.push(other));
    const statuses = maintain().catch((error: unknown) => error);
    await cluster.pass(100_000);
    expect(await cluster.link.until(statuses, 10)).toMatchObject([{ log, isInvalid: true, bytes: 0 }]);
    expect(new Set(failed.splice(0))).toEqual(new Set([undefined, ...others]));

    cluster.link.onSend = () => "lost";
    expect(await cluster.failureOf(maintain())).toMatchObject({ code: "TXN_TIMEOUT" });
    expect(failed).toEqual([]);
  });

  it("changes/complete-or-invalid: discards a log over its limit, and the entries of a dropped one", async () => {
    const { cluster, db, logs, log, append, maintain, storedRows } = await setUp(1_000);
    await append("x".repeat(500));
    expect(await maintain()).toMatchObject([{ isInvalid: false }]);
    await append("x".repeat(500));
    expect(await maintain()).toMatchObject([{ isInvalid: true, bytes: 0 }]);
    await append("later");
    await maintain();
    expect(await storedRows()).toBe(2);
    expect(await cluster.failureOf(logs.read(log))).toMatchObject({ code: "QUOTA_EXCEEDED" });
    await cluster.until(db.transaction((tx) => logs.drop(tx, log)));
    await append(..."one orphan for each word".split(" "));
    expect(await cluster.failureOf(logs.read(log))).toMatchObject({ code: "NOT_FOUND" });
    expect(await maintain()).toEqual([]);
    expect(await storedRows()).toBe(0);
  });
});
