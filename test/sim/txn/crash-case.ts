/**
 * One transaction over a few tablets, and one crash: the gateway dies at one of its messages, or a tablet's leader at
 * one of its log entries.
 */
import { assert } from "../../../src/base/assert.ts";
import { defaultCoordinatorOptions } from "../../../src/txn/gateway/coordinator.ts";
import { batchOf, orRollBack, read, readAll, undone, write, writeAll } from "../../../src/txn/testing/programs.ts";
import { type CrashPoint, TxnWorld } from "../../../src/txn/testing/txn-world.ts";
import type { Program, RunEnd, Step } from "../../../src/txn/testing/world-gateway.ts";
import type { StatementResult, TransactionOutcome } from "../../../src/txn/transaction-service.ts";

export interface CrashCase {
  readonly tablets: readonly string[];
  readonly form: "plain" | "staged";
  readonly victim: "gateway" | "leader";
  /** The number of the message or entry at which it crashes; undefined: no crash, only count them. */
  readonly crashAt: number | undefined;
  /** For a leader: log entries that are not applied yet survive. */
  readonly keepsLog: boolean;
  /** The transaction first ingests its keys, flushes every write and lock, and rolls one back. */
  readonly isLarge?: boolean;
}

export interface CrashEnd {
  readonly points: number;
  readonly told: TransactionOutcome["type"] | "nobody";
  readonly values: readonly unknown[];
  /** Virtual time until nothing was left to do. */
  readonly tookMs: number;
}

const CLEANUP_MS = 6_000;

/** Reads one key, locks another, and writes one in every tablet. */
function* transfer(keys: readonly string[], isLarge: boolean): Program {
  const [first, second] = keys;
  if (first === undefined || second === undefined) return "rollback";
  if (isLarge) {
    const rows = keys.map((key) => [key, "ingested"] as const);
    const result = yield { type: "ingest", batch: batchOf(rows, { strength: "update" }) };
    if (result.type !== "ingested") return "rollback";
  }
  yield* read("r-only-read");
  yield* read(first);
  yield* read(second, "update");
  for (const key of keys) yield* write(key, "new", key === second);
  if (isLarge) yield* undone(replace(first));
  return "commit";
}

function* replace(key: string): Generator<Step, void, StatementResult> {
  yield* write(key, "rolled back");
  yield* read(key); // after the flush
}

/**
 * Asserts that the transaction has one outcome in all tablets, that the client got that outcome, and that it took less
 * than `CLEANUP_MS`.
 */
export function runCrashCase({ tablets, form, victim, crashAt, keepsLog, isLarge = false }: CrashCase): CrashEnd {
  let points = 0;
  let isOn = false;
  const at = (point: CrashPoint): void => {
    const isMine = victim === "gateway" ? point.type === "send" : point.type === "write";
    if (!isOn || !isMine || points++ !== crashAt) return;
    if (point.type === "send") point.gateway.crash(false);
    else point.tablet.loseLeader(keepsLog ? 1 : 0);
  };
  const world = new TxnWorld({
    seed: 7,
    splits: [...tablets.slice(1), "r"],
    gateways: 2,
    at,
    transaction: { commit: { ...defaultCoordinatorOptions, form, commitMs: 2_000, cleanupMs: 2_000 } },
  });
  const [gateway, other] = world.gateways;
  assert(gateway !== undefined && other !== undefined, "two gateways were asked for");
  const keys = tablets.map((tablet) => `${tablet}-key`);
  let isReady = false;
  other.run(writeAll(Object.fromEntries(keys.map((key) => [key, "old"]))), () => {
    isReady = true;
  });
  world.run(5_000, () => isReady && world.leftovers() === undefined);
  isOn = true;
  const beganMs = world.nowMs;
  let told: RunEnd["outcome"]["type"] = "crashed";
  const ended = ({ outcome }: RunEnd): void => {
    if (told === "crashed") told = outcome.type;
  };
  gateway.run(orRollBack(transfer(keys, isLarge)), ended, isLarge ? { bufferRowsMax: 1 } : {});
  world.run(beganMs + 4_000, () => world.leftovers() === undefined);
  world.settle(8_000);
  const tookMs = world.nowMs - beganMs;
  isOn = false;
  let values: readonly unknown[] = [];
  other.run(
    readAll(keys, (found) => {
      values = found;
    }),
    () => {},
  );
  world.run(world.nowMs + 2_000, () => values.length > 0 && world.leftovers() === undefined);
  world.settle(3_000);
  const end: CrashEnd = { points, told: told === "crashed" ? "nobody" : told, values, tookMs };
  assert(new Set(values).size === 1, "all tablets have one outcome", { crashAt, ...end });
  if (end.told === "committed")
    assert(values[0] === "new", "what was reported as committed is there", { crashAt, ...end });
  if (end.told === "retry" || end.told === "aborted")
    assert(values[0] === "old", "what was reported as not committed is not there", { crashAt, ...end });
  assert(tookMs < CLEANUP_MS, "it ends in time", { crashAt, ...end });
  return end;
}
