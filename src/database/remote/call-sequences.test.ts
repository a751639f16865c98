/** Well-formed calls in sequences that our own client never sends. A failed assertion would end the node. */
import { expect, it } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { isCoreError } from "../../base/errors.ts";
import { userAccount } from "../../base/ledger.ts";
import { Prng } from "../../base/prng.ts";
import { timestamp } from "../../base/timestamp.ts";
import { rowLockStrengths } from "../../txn/tablet-protocol.ts";
import { MemoryCluster } from "../testing/memory-database.ts";
import { type CallAction, decodeCall, encodeCall, HANDLE_BYTES } from "./call-wire.ts";
import { OpenTransactions } from "./open-transactions.ts";
import { TransactionSessions } from "./transaction-sessions.ts";

type Step = Extract<CallAction, { type: "run" }>["step"];

const sessionsOf = (cluster: MemoryCluster): TransactionSessions =>
  new TransactionSessions(cluster.gateway, new OpenTransactions({ clock: cluster.link.clock, openMax: 100 }));

/** Few keys and savepoint numbers, so that they collide. */
function randomAction(prng: Prng): CallAction {
  const key = (): Uint8Array => utf8(prng.pick(["", "a", "a", "b", "m", "z"]));
  const some = <T>(item: () => T): T[] => Array.from({ length: prng.below(4) }, item);
  const write = () => ({ key: key(), value: prng.chance(0.3) ? undefined : key() });
  const strength = prng.pick(rowLockStrengths);
  const waitMs = prng.pick([0, 5, 60_000]);
  const at = timestamp(prng.pick([1, 1_000_010, Number.MAX_SAFE_INTEGER]));
  const mode = prng.pick([{}, { at }, { lock: strength, waitMs }]);
  const savepoint = (): Step => ({ type: prng.pick(["savepoint", "release", "roll-back-to"]), number: prng.below(3) });
  const steps: readonly Step[] = [
    { type: "read", keys: some(key), ...mode },
    { type: "scan", range: { from: key(), to: key() }, reverse: prng.chance(0.5), limit: prng.below(3), ...mode },
    { type: "lock", keys: some(key), strength, waitMs },
    { type: "write", writes: some(() => ({ ...write(), locks: prng.chance(0.5), ifAbsent: prng.chance(0.3) })) },
    ...Array.from({ length: 6 }, savepoint),
  ];
  if (prng.chance(0.05)) return { type: "commit", writes: some(write) };
  return { type: "run", writes: prng.chance(0.6) ? [] : some(write), step: prng.pick(steps) };
}

it("no sequence of calls causes an internal error", async () => {
  const errors: unknown[] = [];
  let results = 0;
  for (let seed = 1; seed <= 100; seed++) {
    const prng = new Prng(seed);
    const cluster = new MemoryCluster(["m"], prng.chance(0.3) ? { transaction: { bufferRowsMax: 2 } } : {});
    cluster.link.readsNow = prng.chance(0.5);
    const sessions = sessionsOf(cluster);
    const begin = (id: number) => ({
      ...{ handle: new Uint8Array(HANDLE_BYTES).fill(id), calls: 0, isWaiting: false },
      options: { level: prng.pick(["serializable", "repeatable-read", "read-committed"] as const) },
    });
    const clients = [begin(0), begin(1)];
    for (let i = 2; i < 60; i++) {
      const index = prng.below(clients.length);
      const client = clients[index] ?? begin(i);
      const action: CallAction = client.isWaiting ? { type: "abort" } : randomAction(prng);
      const { handle, options } = client;
      const number = action.type === "abort" ? 0 : ++client.calls;
      client.isWaiting = true;
      void sessions
        .respond(decodeCall(encodeCall({ handle, options, number, isRetry: false, action })))
        .then(
          () => results++,
          (error: unknown) => isCoreError(error) || errors.push({ seed, error }),
        )
        .finally(() => (client.isWaiting = false));
      if (action.type !== "run") clients[index] = begin(i);
      await cluster.pass(prng.pick([1, 12]));
    }
  }
  expect(errors).toEqual([]);
  expect(results).toBeGreaterThan(3_000);
}, 120_000);

it("gateway-txn/effects-first: the stack does not grow with the number of keys that a step locks", async () => {
  const cluster = new MemoryCluster(["m"]);
  const { link } = cluster;
  const lockNow = link.lockNow.bind(link);
  const depths: number[] = [];
  link.lockNow = (key, request) => {
    const { stackTraceLimit } = Error;
    Error.stackTraceLimit = 1_000;
    depths.push(new Error("depth").stack?.split("\n").length ?? 0);
    Error.stackTraceLimit = stackTraceLimit;
    return lockNow(key, request);
  };
  const keys = Array.from({ length: 3_000 }, (_, i) => utf8(`a${10_000 + i}`));
  const action = { type: "run", writes: [], step: { type: "lock", keys, strength: "update" } } as const;
  const call = { handle: new Uint8Array(HANDLE_BYTES), number: 1, isRetry: false, action };
  const response = await cluster.until(sessionsOf(cluster).respond({ ...call, options: { level: "serializable" } }));
  expect(response).toMatchObject({ result: { type: "locked" } });
  expect(depths.length).toBeGreaterThan(20);
  expect(Math.max(...depths) - Math.min(...depths)).toBeLessThan(10);
});

it("one user's watches leave room for those of others, and are released when they end", async () => {
  const cluster = new MemoryCluster();
  const sessions = sessionsOf(cluster);
  const keys = Array.from({ length: 1_000 }, (_, i) => ({ key: utf8(`k${i}`), after: timestamp(2_000_000) }));
  let watchers = 0;
  const watch = (name: string): Promise<unknown> => {
    const action = { type: "watch", watcher: ++watchers, keys } as const;
    const call = { handle: new Uint8Array(HANDLE_BYTES), number: 0, isRetry: false, action };
    const owner = { name, account: userAccount(name), watch: () => () => undefined };
    return sessions.respond({ ...call, options: { level: "read-committed" } }, undefined, owner);
  };
  const held = Array.from({ length: 24 }, () => watch("ada"));
  await expect(watch("ada")).rejects.toThrow(/user ada holds .* watched keys/);
  expect(await cluster.until(watch("bob"))).toEqual({ type: "changed", keys: [] });
  await cluster.until(Promise.all(held));
  expect(await cluster.until(watch("ada"))).toEqual({ type: "changed", keys: [] });
});
