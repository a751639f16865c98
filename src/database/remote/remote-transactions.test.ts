/** Both sides of remote transactions, over a network that loses calls and responses. */
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { describe, expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import { type Database, openDatabase } from "../database.ts";
import { MemoryCluster } from "../testing/memory-database.ts";
import { RemoteLink } from "../testing/remote-link.ts";
import { TransactionCalls, valuesIn } from "../transaction-calls.ts";
import { jsonOf } from "../value-codec.ts";
import { type CallAction, decodeCall, HANDLE_BYTES, type TransactionCall } from "./call-wire.ts";
import { OpenTransactions } from "./open-transactions.ts";
import { RemoteTransactions } from "./remote-transactions.ts";
import { TransactionSessions } from "./transaction-sessions.ts";

interface Site {
  readonly cluster: MemoryCluster;
  readonly link: RemoteLink;
  /** By node. */
  readonly tables: readonly OpenTransactions[];
  readonly service: RemoteTransactions;
  readonly db: Database<number>;
}

function siteOf({
  nodes = 1,
  openMax = 100,
  seed = 1,
}: {
  nodes?: number;
  openMax?: number;
  seed?: number;
} = {}): Site {
  const cluster = new MemoryCluster(["m"]);
  const { clock } = cluster.link;
  const tables = Array.from({ length: nodes }, () => new OpenTransactions({ clock, openMax }));
  const sessions = tables.map((table) => new TransactionSessions(cluster.newGateway(), table));
  const link = new RemoteLink(sessions, clock, seed);
  const prng = new Prng(seed);
  const random = {
    unit: () => prng.unit(),
    below: (bound: number) => prng.below(bound),
    bytes: (length: number) => Uint8Array.from({ length }, () => prng.below(256)),
  };
  const service = new RemoteTransactions({ link, limits: cluster.gateway.limits, clock, random });
  return { cluster, link, tables, service, db: openDatabase(service, { clock, random }).withValues(jsonOf<number>()) };
}

const open = ({ tables }: Site): number => tables.reduce((sum, { size }) => sum + size, 0);

it("a scan whose limit and pageRows exceed the largest page reads several pages", async () => {
  const { cluster, db } = siteOf();
  await cluster.until(
    db.transaction((tx) => {
      for (let i = 0; i < 1_100; i++) tx.put(["row", i], i);
    }),
  );
  expect(await cluster.collect(db.scan({ prefix: ["row"], limit: 2_000, pageRows: 2_000 }))).toHaveLength(1_100);
});

it("an open transaction retains neither the values that it has sent nor those that it has read", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const { cluster, service } = siteOf();
  const calls = new TransactionCalls(service, { level: "serializable", run: 1, readOnly: false });
  const writeAndRead = async (key: Uint8Array): Promise<readonly WeakRef<object>[]> => {
    const value = utf8("1");
    calls.write("put", key, value);
    const found = await cluster.until(calls.call("get", () => ({ type: "read", keys: [key] }), valuesIn));
    return [new WeakRef(value), new WeakRef(found)];
  };
  const values = await writeAndRead(utf8("a"));
  await writeAndRead(utf8("b"));
  await new Promise(setImmediate); // a target of a new WeakRef is kept until the end of the turn
  collect();
  expect(values.map((value) => value.deref())).toEqual([undefined, undefined]);
  await cluster.until(calls.commit());
});

describe("RemoteTransactions", () => {
  it("reads, writes, scans and rolls back to savepoints as a local gateway does; a single write is one call", async () => {
    const site = siteOf();
    const { cluster, db, link } = site;
    await cluster.until(db.put("a", 1));
    expect(link.received).toEqual(["commit 1"]);
    const seen = await cluster.until(
      db.transaction(async (tx) => {
        tx.put("z", 2);
        await tx
          .savepoint(async () => {
            tx.put("b", 3);
            throw new Error("no");
          })
          .catch(() => undefined);
        const rows: unknown[] = [];
        for await (const [key, value] of tx.scan()) rows.push([key, value]);
        return [rows, await tx.get("b"), await Promise.all([tx.get("a"), tx.get("z")])];
      }),
    );
    expect(seen).toEqual([
      [
        ["a", 1],
        ["z", 2],
      ],
      undefined,
      [1, 2],
    ]);
    expect(await cluster.until(db.getMany(["a", "b", "z"]))).toEqual([1, undefined, 2]);
    expect(await cluster.failureOf(db.transaction((tx) => tx.insert("a", 9)))).toMatchObject({
      code: "ALREADY_EXISTS",
    });
    await cluster.pass(20);
    expect(open(site)).toBe(0);
  });

  it("txn-session/executed-once: when calls and responses are lost, each increment happens once or its outcome is unknown", async () => {
    for (let seed = 1; seed <= 12; seed++) {
      const site = siteOf({ seed, nodes: 2 });
      const { cluster, db, link } = site;
      link.loss = 0.15;
      let [done, unknown] = [0, 0];
      const increments = Array.from({ length: 25 }, async () => {
        try {
          await db.transaction(async (tx) => tx.put("n", ((await tx.get("n")) ?? 0) + 1));
          done++;
        } catch (error) {
          expect(error).toMatchObject({ code: "OUTCOME_UNKNOWN" });
          unknown++;
        }
      });
      await cluster.until(Promise.all(increments));
      link.loss = 0;
      const value = (await cluster.until(db.get("n"))) ?? 0;
      expect([value >= done, value <= done + unknown, done > 0]).toEqual([true, true, true]);
      await cluster.pass(15_000);
      expect(open(site)).toBe(0);
    }
  });

  it("remote-txn/first-call-failover: uses another node when one has died, and runs the function again if its transaction was there", async () => {
    const { cluster, db, link, tables } = siteOf({ nodes: 3 });
    const [first] = link.sessions;
    link.sessions[0] = undefined;
    await cluster.until(db.put("a", 1));
    const runs: number[] = [];
    const total = db.transaction(async (tx) => {
      runs.push(tx.attempt);
      const value = await tx.get("a");
      if (tx.attempt === 1) link.sessions[1] = undefined;
      return (value ?? 0) + ((await tx.get("z")) ?? 0);
    });
    expect([await cluster.until(total), runs]).toEqual([1, [1, 2]]);
    tables[2]?.close(); // the node is shutting down and rejects new transactions
    link.sessions[0] = first;
    expect(await cluster.until(db.get("a"))).toBe(1);
    link.sessions.fill(undefined);
    expect(await cluster.failureOf(db.put("a", 2))).toMatchObject({ code: "UNREACHABLE" });
  });

  it.for(["GROUP_NO_LEADER", "GROUP_OVERLOADED"] as const)(
    "remote-txn/first-call-failover: leaves a node that responds with %s",
    async (code) => {
      const { cluster, db, link } = siteOf({ nodes: 2 });
      await cluster.until(db.put("a", 1));
      const send = link.send.bind(link);
      link.send = async (node, bytes) => {
        if (node === 1) return await send(node, bytes);
        throw new AlthingError(code, "Cannot begin a transaction");
      };
      expect(await cluster.until(db.get("a"))).toBe(1);
      await cluster.until(db.put("a", 2));
      link.sessions[1] = undefined; // the error of the node that responds says more
      expect(await cluster.failureOf(db.get("a"))).toMatchObject({ code });
      expect(await cluster.failureOf(db.get("a"))).toMatchObject({ code });
    },
  );

  it("remote-txn/unknown-commit, remote-txn/first-call-failover: leaves a node that hangs; only the outcome of a commit there is unknown", async () => {
    const { cluster, db, link } = siteOf({ nodes: 2 });
    await cluster.until(db.put("a", 1));
    link.frozen = 0;
    expect(await cluster.until(db.get("a"))).toBe(1);
    await cluster.until(db.put("a", 2));
    link.frozen = 1;
    expect(await cluster.failureOf(db.put("a", 3))).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    expect(await cluster.until(db.get("a"))).toBe(2);
  });

  it("txn-session/unknown-commit: the outcome of a commit is unknown when the node died before its response arrived", async () => {
    const { cluster, db, link } = siteOf({ nodes: 2 });
    const writing = cluster.failureOf(db.put("a", 1));
    await cluster.pass(2);
    while (link.received.length === 0) await cluster.pass(1);
    link.sessions[0] = undefined;
    expect(await writing).toMatchObject({ code: "OUTCOME_UNKNOWN" });
  });

  it("retries a snapshot whose node hangs at its end, because it has no outcome to be unknown", async () => {
    const { cluster, db, link } = siteOf({ nodes: 2 });
    await cluster.until(db.put("a", 1));
    let attempts = 0;
    const reading = db.snapshot(async (snapshot) => {
      attempts++;
      const value = await snapshot.get("a");
      link.frozen = 0;
      return value;
    });
    expect([await cluster.until(reading), attempts]).toEqual([1, 2]);
  });

  it("remote-txn/unknown-commit: repeats a commit again when the node was too busy to read the repeated call", async () => {
    const { cluster, db, link } = siteOf();
    const send = link.send.bind(link);
    let commits = 0;
    link.send = async (node, bytes) => {
      if (decodeCall(bytes).action.type !== "commit") return await send(node, bytes);
      commits++;
      if (commits === 2)
        throw new AlthingError("GROUP_OVERLOADED", "Cannot read the call: too many are being received");
      const response = await send(node, bytes);
      if (commits === 1) throw new AlthingError("OUTCOME_UNKNOWN", "Cannot determine whether the call was executed");
      return response;
    };
    await cluster.until(db.transaction(async (tx) => tx.put("n", ((await tx.get("n")) ?? 0) + 1)));
    expect(await cluster.until(db.get("n"))).toBe(1);
  });

  it("remote-txn/unknown-commit: an error for the repeated call does not prove that the first one failed", async () => {
    const { cluster, db, link } = siteOf();
    const send = link.send.bind(link);
    link.send = async (node, bytes) => {
      const { action, isRetry } = decodeCall(bytes);
      if (isRetry) throw new AlthingError("UNAUTHENTICATED", "The token has expired");
      const response = await send(node, bytes);
      if (action.type === "commit") throw new AlthingError("OUTCOME_UNKNOWN", "The connection was lost");
      return response;
    };
    expect(await cluster.failureOf(db.put("n", 1))).toMatchObject({ code: "OUTCOME_UNKNOWN" });
    expect(await cluster.until(db.get("n"))).toBe(1);
  });

  it("keeps the transaction of a slow function open with heartbeats; without them the node rolls it back", async () => {
    const site = siteOf();
    const { cluster, db, link } = site;
    const slow = db.transaction(async (tx) => {
      const before = (await tx.get("a", { lock: "update" })) ?? 0;
      await new Promise<void>((resolve) => void cluster.link.clock.timer(30_000, resolve));
      tx.put("a", before + 1);
      return tx.attempt;
    });
    expect(await cluster.until(slow)).toBe(1);
    const endless = db.transaction(async (tx) => {
      await tx.get("a", { lock: "update" });
      await new Promise(() => undefined);
    });
    endless.catch(() => undefined);
    await cluster.pass(100);
    expect(open(site)).toBe(1);
    link.loss = 1; // the client is cut off
    await cluster.pass(15_000);
    expect(open(site)).toBe(0);
    link.loss = 0;
    await cluster.until(db.transaction(async (tx) => tx.put("a", ((await tx.get("a", { lock: "update" })) ?? 0) + 1)));
  });

  it("txn-session/rollback-frees: keeps no rows of a transaction that was rolled back", async () => {
    const { cluster, db, link } = siteOf();
    await cluster.until(db.put("a", 1));
    const call = (number: number, action: CallAction): TransactionCall => {
      return {
        handle: new Uint8Array(HANDLE_BYTES),
        number,
        isRetry: false,
        options: { level: "serializable" },
        action,
      };
    };
    const [sessions] = link.sessions;
    if (sessions === undefined) throw new Error("there is a node");
    const read = call(1, { type: "run", writes: [], step: { type: "read", keys: [utf8("a")] } });
    expect(await cluster.until(sessions.respond(read))).toMatchObject({ result: { type: "values" } });
    await sessions.respond(call(0, { type: "abort" }));
    const repeated = await sessions.respond({ ...read, isRetry: true });
    expect(repeated).toMatchObject({ result: { type: "failed", isRecoverable: false } });
  });

  it("remote-txn/single-read, txn-session/stateless-read: a single read is one call, and leaves nothing open", async () => {
    const site = siteOf();
    const { cluster, db, link } = site;
    await cluster.until(Promise.all([db.put("a", 1), db.put("b", 2)]));
    link.received.length = 0;
    const scan = async (): Promise<readonly unknown[]> => {
      const rows: unknown[] = [];
      for await (const row of db.scan({ from: "a", to: "c", limit: 5, pageRows: 5 })) rows.push(row);
      return rows;
    };
    expect(await cluster.until(db.get("a"))).toBe(1);
    expect(await cluster.until(db.getMany(["a", "b", "c"]))).toEqual([1, 2, undefined]);
    expect(await cluster.until(scan())).toHaveLength(2);
    expect(link.received).toEqual(["read 1", "read 1", "read 1"]);
    expect(open(site)).toBe(0);
  });

  it("a guarded write is one call", async () => {
    const site = siteOf();
    const { cluster, db, link } = site;
    const check = (value: number | undefined): void => expect(value).toBe(1);
    const writes = db.guarded({ key: "fence", check });
    await cluster.until(db.put("fence", 1));
    await cluster.until(writes.write((tx) => tx.put("a", 1)));
    link.received.length = 0;
    await cluster.until(writes.write((tx) => tx.put("a", 2)));
    expect(link.received).toEqual(["commit 1"]);
    await cluster.pass(50);
    expect(open(site)).toBe(0);
  });

  it("open-txn/bounded, open-txn/close: a single read needs capacity for one more transaction, and a node that does not shut down", async () => {
    const site = siteOf({ openMax: 1 });
    const { cluster, service, tables } = site;
    const step = { type: "read", keys: [utf8("a")] } as const;
    const read = (): Promise<unknown> => {
      const transaction = service.begin({ level: "repeatable-read", isSingleRead: true });
      return cluster.until(transaction.run([], step).catch((error: AlthingError) => error.code));
    };
    const other = service.begin({ level: "serializable" });
    await cluster.until(other.run([], step));
    expect(await read()).toBe("GROUP_OVERLOADED");
    other.abort();
    await cluster.pass(50);
    expect(await read()).toMatchObject({ type: "values" });
    for (const table of tables) table.close();
    expect(await read()).toBe("CLOSED");
  });

  it("rolls back when the caller's signal aborts", async () => {
    const site = siteOf();
    const { cluster, db } = site;
    const caller = new AbortController();
    const reading = cluster.failureOf(
      db.transaction(
        async (tx) => {
          await tx.get("a", { lock: "update" });
          caller.abort();
          await tx.get("z");
        },
        { signal: caller.signal },
      ),
    );
    expect(await reading).toMatchObject({ code: "ABORTED" });
    await cluster.pass(50);
    expect(open(site)).toBe(0);
  });

  it("retries automatically when the node has no capacity for another transaction", async () => {
    const site = siteOf({ openMax: 1 });
    const { cluster, db, service } = site;
    await cluster.until(
      Promise.all(
        Array.from({ length: 5 }, (_, i) =>
          db.transaction(async (tx) => {
            await tx.get("a");
            tx.put(`k${i}`, i);
          }),
        ),
      ),
    );
    expect(await cluster.until(db.getMany(["k0", "k4"]))).toEqual([0, 4]);
    service.close();
    expect(await cluster.failureOf(db.put("a", 1))).toMatchObject({ code: "CLOSED" });
  });
});
