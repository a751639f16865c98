/**
 * What row locks guarantee at READ COMMITTED, where nothing else is validated: under many faults, with leaders that are
 * lost often.
 */
import { expect } from "vitest";
import { utf8 } from "../../../src/base/bytes.ts";
import { Prng } from "../../../src/base/prng.ts";
import { allFaults } from "../../../src/txn/testing/faults.ts";
import { orRollBack, read, scan, undone, write } from "../../../src/txn/testing/programs.ts";
import type { TxnWorld } from "../../../src/txn/testing/txn-world.ts";
import type { Program } from "../../../src/txn/testing/world-gateway.ts";
import { sumOf, testSeeds } from "../lib/seeds.ts";
import { keepBusy } from "./histories.ts";
import { prepare, worldOf } from "./loads.ts";
import { type Form, forms } from "./rig.ts";

const seeds = { usual: 4, long: 100 };
const faults = { ...allFaults, leaderLoss: 0.3, stall: 0.05, stallMs: 400 };

/** Increments two counters that are protected by the lock of a third key. */
function* count(isWritten: boolean): Program {
  if (isWritten) yield* write("m", 0); // a write alone locks nothing
  yield* read("m", "update");
  for (const key of ["x", "y"]) yield* write(key, ((yield* read(key)) as number) + 1); // written here
  return "commit";
}

/** Reads one snapshot. If it fails, the next call tries again. */
function look(world: TxnWorld, program: Program): void {
  world.gateways[1]?.run(program, () => undefined, { level: "repeatable-read" });
}

function runMutex(seed: number, form: Form, upgrades = false): number {
  const prng = new Prng(seed + 9);
  const world = worldOf({ seed, form, isBlocking: upgrades, level: "read-committed", splits: ["n", "y"], faults });
  prepare(world, { m: 0, x: 0, y: 0 });
  let [committed, unknown] = [0, 0];
  keepBusy(world, { clients: 6, count: 150, forMs: 60_000 }, (client) => ({
    program: upgrades ? orRollBack(reply(prng)) : count(client % 2 === 0),
    ended: ({ outcome }) => {
      if (outcome.type === "committed") committed++;
      else if (outcome.type === "unknown" || (outcome.type === "crashed" && outcome.mayCommit)) unknown++;
    },
  }));
  world.settle();
  let values: readonly unknown[] = [];
  const reading = function* (): Program {
    values = [yield* read("x"), yield* read("y")];
    return "commit";
  };
  look(world, reading());
  world.run(world.nowMs + 5_000, () => values.length > 0);
  const [x, y] = values as readonly number[]; // written above
  expect(x, `seed ${seed}`).toBe(y);
  expect(x, `seed ${seed}`).toBeGreaterThanOrEqual(committed);
  expect(x, `seed ${seed}`).toBeLessThanOrEqual(committed + unknown);
  return committed;
}

/** Counts in a parent that it has locked with key-share, and takes locks again that it has rolled back. */
function* reply(prng: Prng): Program {
  yield* read("m", "key-share");
  if (prng.chance(0.5)) yield* undone(read("m", "no-key-update"));
  const replies = ((yield* read("m", "no-key-update")) as number) + 1; // written here
  yield { type: "write", writes: [{ key: utf8("m"), value: utf8(String(replies)), strength: "no-key-update" }] };
  for (const key of ["x", "y"]) yield* write(key, ((yield* read(key)) as number) + 1); // written here
  return "commit";
}

const parents = [0, 1, 2, 3];

/** Adds a child only if its parent exists, and locks the parent with key-share. */
function* bear(parent: number, child: number): Program {
  if ((yield* read(`p${parent}`, "key-share")) === undefined) return "rollback";
  yield* write(`c${parent}-${child}`, 1);
  return "commit";
}

/** Deletes a parent with all its children, or creates it. */
function* goOrCome(parent: number): Program {
  const isThere = (yield* read(`p${parent}`, "update")) !== undefined;
  if (isThere) for (const [key] of yield* scan(`c${parent}`)) yield* write(key, undefined);
  yield* write(`p${parent}`, isThere ? undefined : 1);
  return "commit";
}

function runFamilies(seed: number, form: Form): number {
  const world = worldOf({ seed, form, level: "read-committed", splits: ["c2", "p", "p2"], faults });
  const prng = new Prng(seed + 9);
  prepare(world, Object.fromEntries(parents.map((parent) => [`p${parent}`, 1])));
  let [born, names, isOver] = [0, 0, false];
  const check = function* (): Program {
    for (const parent of parents) {
      const isThere = (yield* read(`p${parent}`)) !== undefined;
      const children = yield* scan(`c${parent}`);
      expect(isThere || children.length === 0, `seed ${seed}: orphans of ${parent}`).toBe(true);
    }
    return "commit";
  };
  const checkOften = (): void => {
    look(world, check());
    if (!isOver) world.after(40, checkOften);
  };
  checkOften();
  keepBusy(world, { clients: 6, count: 200, forMs: 60_000 }, (client) => {
    const parent = prng.pick(parents);
    if (client > 3) return { program: goOrCome(parent), ended: () => undefined };
    return {
      program: bear(parent, ++names),
      ended: ({ outcome }) => {
        if (outcome.type === "committed") born++;
      },
    };
  });
  isOver = true;
  world.settle();
  look(world, check());
  world.run(world.nowMs + 1_000);
  return born;
}

const madeProgress = (counts: readonly number[]): void =>
  expect(sumOf(counts, Number)).toBeGreaterThan(counts.length * 20);

for (const form of forms) {
  testSeeds(
    `${form}: no update is lost that was made under a lock`,
    seeds,
    (seed) => runMutex(seed, form),
    madeProgress,
  );

  testSeeds(
    `${form}: held-locks/first-grant, lock-table/unlock-epoch, commit/one-attempt: nor under a lock that was upgraded and downgraded, with patient commits`,
    seeds,
    (seed) => runMutex(seed, form, true),
    madeProgress,
  );

  testSeeds(
    `${form}: a row that is locked with key-share still exists when the transaction commits`,
    seeds,
    (seed) => runFamilies(seed, form),
    madeProgress,
  );
}
