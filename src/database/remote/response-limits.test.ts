/** txn-session/bounded-response: a small call never makes the node load or encode much more than the limit. */
// @slow

import { beforeAll, describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Resource, userAccount } from "../../base/ledger.ts";
import { prefixRange } from "../../keyspace/key-range.ts";
import { requestedLocks } from "../../txn/testing/memory-link.ts";
import type { IsolationLevel, StepResult, TransactionStep } from "../../txn/transaction-service.ts";
import { TOO_MANY_BYTES } from "../../txn/txn-limits.ts";
import { openDatabase } from "../database.ts";
import type { Reader } from "../database-transaction.ts";
import { rowsAt } from "../held-snapshot.ts";
import { MemoryCluster } from "../testing/memory-database.ts";
import { RemoteLink } from "../testing/remote-link.ts";
import { byteValues } from "../value-codec.ts";
import { READ_BYTES_MAX } from "./call-wire.ts";
import { OpenTransactions } from "./open-transactions.ts";
import { type CallLink, RemoteTransactions } from "./remote-transactions.ts";
import { TransactionSessions } from "./transaction-sessions.ts";

const VALUE_BYTES = 1024 * 1024;
const FITTING = READ_BYTES_MAX / VALUE_BYTES;
const LARGE_ROWS = 100;
/** They come first, so a scan has reached its largest page size when it meets the large rows. */
const SMALL_ROWS = 700;
const levels: readonly IsolationLevel[] = ["read-committed", "repeatable-read", "serializable"];

const cluster = new MemoryCluster([]);
const { clock } = cluster.link;
let handles = 0;
const random = {
  unit: () => 0.5,
  below: () => 0,
  bytes: (length: number) => new Uint8Array(length).fill(++handles),
};
const sessions = new TransactionSessions(cluster.newGateway(), new OpenTransactions({ clock, openMax: 10 }));
const link = new RemoteLink([sessions], clock);
const service = new RemoteTransactions({ link, limits: cluster.gateway.limits, clock, random });
const db = openDatabase(service, { clock, random }).withValues(byteValues);

const nameOf = (i: number): string => `größe/${String(i).padStart(3, "0")}`;
const names = (count: number): string[] => Array.from({ length: count }, (_, i) => nameOf(i));
const storedKeys = (count: number): Uint8Array[] => names(count).map((name) => utf8(`P${name}`));
const lastBytes = (values: readonly (Uint8Array | undefined)[]) => values.map((value) => value?.at(-1));
const tooLarge = { code: "REQUEST_TOO_LARGE" };

async function run(level: IsolationLevel, step: TransactionStep): Promise<StepResult> {
  const transaction = service.begin({ level });
  try {
    return await cluster.until(transaction.run([], step));
  } finally {
    transaction.abort();
    await cluster.pass(10);
  }
}

beforeAll(async () => {
  await cluster.until(
    db.transaction((tx) => {
      for (let i = 0; i < SMALL_ROWS; i++) tx.put(`a/${i}`, new Uint8Array(1));
    }),
  );
  for (let i = 0; i < LARGE_ROWS; i++) await cluster.until(db.put(nameOf(i), new Uint8Array(VALUE_BYTES).fill(i)));
});

it.each([{}, { lock: "update" }])(
  "a scan of one page with %j continues if its bytes exceed a response",
  async (more) => {
    const scan = async (reader: Pick<Reader<Uint8Array>, "scan">): Promise<unknown[]> => {
      const values: Uint8Array[] = [];
      for await (const [, value] of reader.scan({ prefix: "größe/", limit: 10, pageRows: 10, ...more }))
        values.push(value);
      return lastBytes(values);
    };
    expect(await cluster.until("lock" in more ? db.transaction(scan) : scan(db))).toEqual([...Array(10).keys()]);
  },
);

describe.each(levels.flatMap((level) => [[level, {}] as const, [level, { lock: "update" }] as const]))(
  "a read at %s with %j",
  (level, locking) => {
    it("returns every value below and above the limit, unless it repeats keys beyond it", async () => {
      const read = (keys: readonly string[]) =>
        cluster.until(db.transaction((tx) => tx.getMany(keys, locking), { isolation: level }));
      const values = await read([...names(FITTING), "missing"]);
      expect(lastBytes(values)).toEqual([...Array(FITTING).keys(), undefined]);
      const above = await read([...names(FITTING + 1).reverse(), "missing", nameOf(7)]);
      expect(lastBytes(above)).toEqual([...[...Array(FITTING + 1).keys()].reverse(), undefined, 7]);
      await expect(read(new Array<string>(3_000).fill(nameOf(0)))).rejects.toMatchObject(tooLarge);
    });
  },
);

it.each([
  ["a read", { type: "read", keys: storedKeys(LARGE_ROWS) }],
  ["a read that locks", { type: "read", keys: storedKeys(LARGE_ROWS), lock: "update" }],
  [
    "an insert",
    { type: "write", writes: storedKeys(LARGE_ROWS).map((key) => ({ key, value: utf8("x"), ifAbsent: true })) },
  ],
] satisfies [string, TransactionStep][])(
  "%s of many large values is rejected before the last ones are loaded",
  async (_, step) => {
    const locks = new Set<string>();
    let unread = LARGE_ROWS;
    cluster.link.onSend = (request) => {
      for (const { key } of requestedLocks(request)) locks.add(key.join());
      if (request.type === "read") unread = request.keys.length;
      return undefined;
    };
    const call = {
      handle: random.bytes(16),
      number: 1,
      isRetry: false,
      options: { level: "read-committed" },
    } as const;
    const response = cluster.until(sessions.respond({ ...call, action: { type: "run", writes: [], step } }));
    if (step.type === "write") await expect(response).rejects.toMatchObject(tooLarge);
    else expect(await response).toEqual({ type: "result", result: { type: "rejected", why: TOO_MANY_BYTES } });
    await cluster.until(sessions.respond({ ...call, action: { type: "abort" } }));
    await cluster.pass(10);
    expect(locks.size).toBeLessThan(LARGE_ROWS);
    expect(unread).toBeGreaterThan(LARGE_ROWS - FITTING - 1);
  },
);

it("a read without a transaction is paged too, in few calls if large values follow many small ones", async () => {
  const small = Array.from({ length: SMALL_ROWS }, (_, i) => `a/${i}`);
  const before = link.received.length;
  const values = await cluster.until(db.getMany([...names(LARGE_ROWS), ...small]));
  expect(lastBytes(values)).toEqual([...Array(LARGE_ROWS).keys(), ...small.map(() => 0)]);
  expect(link.received.length - before).toBeLessThan(20);
});

it.each(levels)(
  "paged-read/one-snapshot: the pages of a read at %s see one snapshot, and the transaction's own writes",
  async (level) => {
    const [first, last] = [utf8("Pa/0"), utf8("Pü")];
    const writer = openDatabase(cluster.newGateway(), { clock, random }).withValues(byteValues);
    let version = 0;
    const send: CallLink["send"] = async (...call) => {
      version++;
      await writer.transaction((tx) => {
        for (const key of ["a/0", "ü"]) tx.put(key, Uint8Array.of(version));
      });
      return await link.send(call[0], call[1]);
    };
    const racing = new RemoteTransactions({ link: { nodes: 1, send }, limits: service.limits, clock, random });
    const transaction = racing.begin({ level });
    const own = { key: utf8("Pö"), value: Uint8Array.of(99) };
    const keys = [first, last, own.key, ...storedKeys(FITTING + 1)];
    const result = await cluster.until(transaction.run([own], { type: "read", keys }));
    transaction.abort();
    await cluster.pass(100);
    await cluster.until(writer.delete("ü"));
    const [a, b, written] = result.type === "values" ? lastBytes(result.values) : [];
    expect([a, written, version > 2]).toEqual([b, 99, true]);
  },
);

it("a scan returns short pages, and its callers still get every row", async () => {
  const range = prefixRange(utf8("Pg"));
  const page = await run("serializable", { type: "scan", range, reverse: false, limit: 1_000_000 });
  if (page.type !== "rows") throw new Error(page.type);
  expect([page.rows.length, page.isTruncated]).toEqual([4, true]);
  for (const options of [{}, { reverse: true }, { lock: "update" }] as const) {
    const count = db.transaction(async (tx) => {
      const keys = new Set<unknown>();
      for await (const [key] of tx.scan({ prefix: "", ...options })) keys.add(key);
      return keys.size;
    });
    expect(await cluster.until(count)).toBe(SMALL_ROWS + LARGE_ROWS);
  }
  expect((await cluster.collect(rowsAt(service, range, page.at))).flat()).toHaveLength(LARGE_ROWS);
});

it("txn-session/charged-cache: above its share of cached responses, a user's transaction is rolled back", async () => {
  const memory = new Resource({ name: "memory", unit: "bytes", max: 2 * VALUE_BYTES, next: "wait" });
  const transactions = new OpenTransactions({ clock, openMax: 10 });
  const charged = new TransactionSessions(cluster.newGateway(), transactions, memory);
  const read = (user: string, handle: number, isRetry = false) => {
    const action = { type: "run", writes: [], step: { type: "read", keys: storedKeys(1) } } as const;
    const options = { level: "repeatable-read" } as const;
    const owner = { name: user, account: userAccount(user), watch: () => () => undefined };
    const call = { handle: Uint8Array.of(handle), number: 1, isRetry, options, action };
    return cluster.until(charged.respond(call, undefined, owner));
  };
  for (const handle of [1, 2]) await read("ada", handle);
  await expect(read("ada", 3)).rejects.toMatchObject({ code: "GROUP_OVERLOADED" });
  expect(await read("ada", 3, true)).toMatchObject({ result: { type: "failed", outcome: { type: "retry" } } });
  expect(await read("bob", 4)).toMatchObject({ result: { type: "values" } });
  expect([transactions.size, memory.used]).toEqual([3, 3 * VALUE_BYTES]);
  transactions.close();
  expect(memory.used).toBe(0);
});
