/** Workloads of large transactions over simulated tablets: ingests, savepoints, and reads of flushed rows. */
import { assert } from "../../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";
import { prefixRange } from "../../../src/keyspace/key-range.ts";
import type { Savepoint } from "../../../src/txn/gateway/transaction-state.ts";
import {
  batchOf,
  bytesOf,
  orRollBack,
  read,
  StatementFailed,
  scan,
  valueFrom,
  write,
} from "../../../src/txn/testing/programs.ts";
import type { Program, Step } from "../../../src/txn/testing/world-gateway.ts";
import { keepBusy } from "./histories.ts";
import { type LoadShape, prepare, worldOf } from "./loads.ts";

const KEYS = Array.from({ length: 12 }, (_, i) => `r${String(i).padStart(2, "0")}`);
const SPLITS = ["r03", "r06", "r09"];
const ALL = prefixRange(utf8("r"));

/** Random steps of every kind. The gateway's model checks each read (ledger/own-writes), and the ledger the commit. */
function* randomSteps(prng: Prng, name: string, keys: readonly string[]): Program {
  const savepoints: { readonly savepoint: Savepoint }[] = [];
  let values = 0;
  const value = (): string | undefined => (prng.chance(0.25) ? undefined : `${name}.${++values}`);
  const some = (): readonly string[] => keys.filter(() => prng.chance(0.4));
  for (let left = prng.between(3, 14); left > 0; left--) {
    const choice = prng.below(10);
    const [key, chosen] = [prng.pick(keys), some()];
    let step: Step;
    if (choice === 0) step = { type: "savepoint", keep: (savepoint) => void savepoints.push({ savepoint }) };
    else if (choice === 1 && savepoints.length > 0) {
      savepoints.length = prng.between(1, savepoints.length);
      step = { type: "roll-back-to", ...prng.pick(savepoints.slice(-1)) };
    } else if (choice <= 3) {
      const written = value();
      const strength = prng.pick(["update", "no-key-update"] as const);
      const options = { strength, locks: prng.chance(0.3), ifAbsent: prng.chance(0.2) };
      step = {
        type: "write",
        writes: [{ key: utf8(key), value: written === undefined ? undefined : bytesOf(written), ...options }],
      };
    } else if (choice === 4 && chosen.length > 0) {
      const batch = batchOf(
        chosen.map((one) => [one, value()]),
        { strength: "update", isAbsent: prng.chance(0.3) },
      );
      step = { type: "ingest", batch, waitMs: prng.pick([0, 200]) };
    } else if (choice === 5)
      step = { type: "read", keys: [utf8(key)], lock: prng.pick(["key-share", "update"] as const), waitMs: 200 };
    else {
      // A cursor: it reads at its position, whatever is written meanwhile.
      const first = yield { type: "read", keys: chosen.map(utf8) };
      if (first.type !== "values") return "rollback";
      const written = first.written ?? 0;
      if (prng.chance(0.5)) yield* write(key, value());
      const [reverse, limit] = [prng.chance(0.5), prng.between(1, 12)];
      if (choice === 6) step = { type: "undo-writes", written };
      else if (choice === 7)
        step = { type: "scan-ranges", scans: [{ range: ALL, limit }], reverse, rowsMax: 20, written };
      else step = { type: "scan", range: ALL, reverse, limit, ...(choice === 8 ? { written } : {}) };
    }
    const result = yield step;
    if (result.type === "failed") yield { type: "roll-back-to", ...prng.pick(savepoints.slice(-1)) };
  }
  return prng.chance(0.9) ? "commit" : "rollback";
}

export function runRandomSteps(shape: LoadShape): { readonly committed: number } {
  const world = worldOf({ splits: SPLITS, hasUniqueValues: true, ...shape });
  const prng = new Prng(shape.seed + 7);
  let begun = 0;
  let committed = 0;
  keepBusy(world, { clients: 3, count: 60, forMs: 60_000 }, (client) => ({
    // Mostly the client's own keys, which are in all tablets.
    program: orRollBack(
      randomSteps(
        prng,
        `t${++begun}`,
        KEYS.filter((_, i) => i % 3 === client || prng.chance(0.1)),
      ),
    ),
    ended: ({ outcome }) => {
      if (outcome.type === "committed") committed++;
    },
  }));
  world.settle();
  return { committed };
}

/** `UPDATE rows SET value = value + 1`, as SQL does it: no lock requests, and changed rows are evaluated again. */
function* incrementAll(restarts: boolean): Program {
  for (;;) {
    const page = yield { type: "scan", range: ALL, reverse: false, limit: 100 };
    if (page.type !== "rows") throw new StatementFailed(page.type);
    const rows = page.rows.map(([key, value]) => [fromUtf8(key), Number(valueFrom(value)) + 1] as const);
    const batch = batchOf(rows, { strength: "no-key-update", isUnchanged: true });
    const result = yield { type: "ingest", batch, at: page.at };
    if (result.type !== "ingested") throw new StatementFailed(result.type);
    if (result.changed.length > 0 && restarts) yield { type: "undo-writes", written: page.written ?? 0 };
    else {
      for (const key of result.changed.map(fromUtf8)) yield* write(key, Number(yield* read(key)) + 1);
      return "commit";
    }
  }
}

/** Moves one unit between two rows, which leaves the sum unchanged. */
function* moveOne(prng: Prng): Program {
  const [from = "", to = ""] = prng
    .shuffle([...KEYS])
    .slice(0, 2)
    .sort();
  for (const [key, change] of [
    [from, -1],
    [to, 1],
  ] as const)
    yield* write(key, Number(yield* read(key, "update")) + change);
  return "commit";
}

/** Large transactions increment every row, and small ones move units. So the sum counts the large commits exactly. */
export function runIncrements(shape: LoadShape): { readonly increments: number } {
  const { seed } = shape;
  const world = worldOf({ splits: SPLITS, ...shape });
  prepare(world, Object.fromEntries(KEYS.map((key) => [key, 0])));
  const prng = new Prng(seed + 8);
  let [increments, begun, failed] = [0, 0, 0];
  keepBusy(world, { clients: 5, count: 120, forMs: 60_000 }, (client) => {
    if (client >= 3) return { program: moveOne(prng), ended: () => undefined };
    if (client >= 1) {
      begun++;
      return {
        program: incrementAll(client === 1),
        ended: ({ outcome: { type } }) => {
          if (type === "committed") increments++;
          if (type === "retry" || type === "aborted") failed++;
        },
      };
    }
    const least = increments;
    const program = (function* (): Program {
      const sum = (yield* scan("r")).reduce((before, [, value]) => before + Number(value), 0);
      const count = sum / KEYS.length;
      const isRight = Number.isInteger(count) && count >= least && count <= begun - failed;
      assert(isRight, "the sum counts the increments", { seed, sum, least, most: begun - failed });
      return "commit";
    })();
    return { program, ended: () => undefined };
  });
  world.settle();
  return { increments };
}
