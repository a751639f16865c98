/**
 * Workloads whose data have a property that every reader can check, over simulated tablets. Each one asserts its
 * property, and that nothing is left to do in the end.
 */
import { assert } from "../../../src/base/assert.ts";
import { Prng } from "../../../src/base/prng.ts";
import { defaultCoordinatorOptions } from "../../../src/txn/gateway/coordinator.ts";
import { defaultTransactionOptions } from "../../../src/txn/gateway/transaction.ts";
import { allFaults, noFaults } from "../../../src/txn/testing/faults.ts";
import {
  insert,
  orRollBack,
  read,
  scan,
  scanRanges,
  undone,
  write,
  writeAll,
} from "../../../src/txn/testing/programs.ts";
import { TxnWorld, type WorldOptions } from "../../../src/txn/testing/txn-world.ts";
import type { Program, RunEnd } from "../../../src/txn/testing/world-gateway.ts";
import type { IsolationLevel } from "../../../src/txn/transaction-service.ts";
import { keepBusy } from "./histories.ts";
import type { Form } from "./rig.ts";

export interface LoadShape extends Partial<Omit<WorldOptions, "transaction">> {
  readonly seed: number;
  readonly form: Form;
  readonly level: IsolationLevel;
  /** The commit of SQL at READ COMMITTED. */
  readonly isBlocking?: boolean;
  /** A transaction with this many writes or locks flushes them. Every other run has one key per request. */
  readonly bufferRowsMax?: number;
}

/** Shorter than most runs, so that old versions and records are garbage collected during the faults. */
export const HISTORY_MS = 1_000;

/**
 * Three gateways under many faults, unless the options say otherwise. In one run of three a scan has pages of one row.
 */
export function worldOf({
  form,
  level,
  isBlocking = false,
  bufferRowsMax = defaultTransactionOptions.bufferRowsMax,
  ...options
}: LoadShape & Pick<WorldOptions, "splits">): TxnWorld {
  const commit = { ...defaultCoordinatorOptions, form, isBlocking, commitMs: 3_000, cleanupMs: 2_000 };
  const pageRowsMax = options.seed % 3 === 0 ? 1 : defaultTransactionOptions.pageRowsMax;
  const flushBytes = options.seed % 2 === 0 ? 1 : defaultTransactionOptions.flushBytes;
  const transaction = { level, commit, pageRowsMax, bufferRowsMax, flushBytes };
  return new TxnWorld({ gateways: 3, faults: allFaults, historyMs: HISTORY_MS, ...options, transaction });
}

/** Writes the first values, before the faults begin. */
export function prepare(world: TxnWorld, values: Readonly<Record<string, unknown>>): void {
  let isThere = false;
  const { faults } = world;
  world.faults = { ...noFaults, repeat: faults.repeat, delayMs: faults.delayMs };
  world.gateways[0]?.run(writeAll(values), ({ outcome }) => {
    isThere = outcome.type === "committed";
  });
  world.run(10_000, () => isThere);
  assert(isThere, "the beginning is written");
  world.faults = faults;
}

const isCommitted = ({ outcome }: RunEnd): boolean => outcome.type === "committed";
const numbered = (prefix: string, number: number): string => `${prefix}${String(number).padStart(2, "0")}`;

const ACCOUNTS = 12;
const FIRST_BALANCE = 100;
const accounts = Array.from({ length: ACCOUNTS }, (_, i) => numbered("account", i));

/** Moves some money. An account without money is deleted, and created again by the next payment. */
function* transfer(prng: Prng, locks: boolean): Program {
  const [from, to] = prng.shuffle([...accounts]);
  if (from === undefined || to === undefined) return "rollback";
  const lock = locks ? "update" : undefined;
  const has = ((yield* read(from, lock)) as number | undefined) ?? 0; // written here
  const gets = ((yield* read(to, lock)) as number | undefined) ?? 0;
  const amount = Math.min(has, prng.between(1, 120));
  yield* write(from, has === amount ? undefined : has - amount, locks);
  yield* write(to, gets + amount, locks);
  return "commit";
}

/** A bank: every scan finds the same sum, in both directions. */
export function runBank(shape: LoadShape): { readonly sums: number; readonly moved: number } {
  const { seed, level } = shape;
  const world = worldOf({ splits: [3, 6, 9].map((i) => numbered("account", i)), ...shape });
  prepare(world, Object.fromEntries(accounts.map((key) => [key, FIRST_BALANCE])));
  const prng = new Prng(seed + 3);
  let sums = 0;
  let moved = 0;
  keepBusy(world, { clients: 6, count: 120, forMs: 60_000 }, (client) => {
    if (client > 1) {
      return {
        program: transfer(prng, level === "read-committed"),
        ended: (end) => {
          if (isCommitted(end)) moved++;
        },
      };
    }
    let rows: readonly (readonly [string, unknown])[] = [];
    return {
      program: (function* (): Program {
        const reverse = client === 1;
        if (sums % 2 === 0) rows = yield* scan("account", { reverse });
        else {
          const prefixes = reverse ? ["account1", "account0"] : ["account0", "account1"];
          const sizes = { limit: 1 + (sums % 7), rowsMax: 1 + (sums % 11) };
          rows = (yield* scanRanges(prefixes, { reverse, ...sizes })).flat();
        }
        return "commit";
      })(),
      ended: (end) => {
        if (!isCommitted(end)) return;
        sums++;
        const sum = rows.reduce((before, [, value]) => before + (value as number), 0);
        assert(sum === ACCOUNTS * FIRST_BALANCE, "the sum stays", { seed, sum, nowMs: world.nowMs });
        const order = rows.map(([key]) => key);
        const sorted = client === 1 ? order.toSorted().reverse() : order.toSorted();
        assert(
          order.every((key, i) => key === sorted[i]),
          "a scan goes by the keys",
          order,
        );
      },
    };
  });
  world.settle();
  return { sums, moved };
}

interface Line {
  /** The column in which the last line is looked up. */
  readonly column: string;
  readonly other: string;
  readonly clerk: number;
}

/** Adds a line to a journal with two columns. Its number is one above the last line's, which a scan finds. */
function* addLine({ column, other, clerk }: Line): Program {
  const [last] = yield* scan(column, { reverse: true, limit: 1 });
  const next = last === undefined ? 0 : Number(last[0].slice(1, 3)) + 1;
  for (const side of [column, other]) yield* write(`${numbered(side, next)}-${clerk}`, next);
  return "commit";
}

/**
 * A journal with double entries. Each line is a new key in both columns. A transaction that adds a line has seen that
 * there is none after the last one, so no number is used twice. A reader sees both sides of a line or none.
 */
export function runJournal(shape: LoadShape): { readonly lines: number; readonly readings: number } {
  const { seed } = shape;
  const world = worldOf({ splits: ["c05", "d", "d05"], ...shape });
  let clerk = 0;
  let lines = 0;
  let readings = 0;
  keepBusy(world, { clients: 6, count: 120, forMs: 60_000 }, (client) => {
    if (client > 2) {
      const [column, other] = client === 5 ? ["d", "c"] : ["c", "d"];
      return { program: addLine({ column, other, clerk: ++clerk }), ended: () => undefined };
    }
    let left: readonly string[] = [];
    let right: readonly string[] = [];
    const keysOf = (rows: readonly (readonly [string, unknown])[]): readonly string[] =>
      rows.map(([key]) => key.slice(1));
    return {
      program: (function* (): Program {
        left = keysOf(yield* scan("c"));
        right = keysOf(yield* scan("d"));
        return "commit";
      })(),
      ended: (end) => {
        if (!isCommitted(end)) return;
        readings++;
        lines = Math.max(lines, left.length);
        assert(left.join() === right.join(), "each line has two sides", { seed, left, right });
        const isInOrder = left.every((name, i) => Number(name.slice(0, 2)) === i);
        assert(isInOrder, "each line has its own number", { seed, left });
      },
    };
  });
  world.settle();
  return { lines, readings };
}

/** Each name has one owner: a transaction that inserts a name has found it absent, with a lock or without. */
export function runNames(shape: LoadShape): { readonly given: number } {
  const { seed } = shape;
  const world = worldOf({ splits: ["n05", "n10", "p"], ...shape });
  const prng = new Prng(seed + 5);
  const owners = new Map<string, number>();
  let clients = 0;
  keepBusy(world, { clients: 6, count: 150, forMs: 60_000 }, () => {
    const me = ++clients;
    // All clients want the same few names, one after the other.
    const name = numbered("n", Math.floor(me / 8));
    const locks = prng.chance(0.3);
    return {
      program: (function* (): Program {
        if (!(yield* insert(name, me, locks))) return "rollback";
        if (me % 2 === 0) yield* write(`p${me}`, name);
        return "commit";
      })(),
      ended: (end) => {
        if (!isCommitted(end)) return;
        const before = owners.get(name);
        assert(before === undefined, "a name has one owner", { seed, name, before, me });
        owners.set(name, me);
      },
    };
  });
  world.settle();
  return { given: owners.size };
}

/**
 * Meters only rise. A client that reads one sees every step that was reported before, also under a lock that a
 * savepoint releases before the commit.
 */
export function runMeters(shape: LoadShape): { readonly steps: number; readonly readings: number } {
  const { seed } = shape;
  const world = worldOf({ splits: ["m1", "m2", "m3"], ...shape });
  const meters = ["m0", "m1", "m2", "m3"];
  prepare(world, Object.fromEntries(meters.map((key) => [key, 0])));
  const prng = new Prng(seed + 6);
  /** What clients know to be committed. */
  const known = new Map<string, number>();
  let steps = 0;
  let readings = 0;
  keepBusy(world, { clients: 6, count: 200, forMs: 60_000 }, (client) => {
    const key = prng.pick(meters);
    let least = 0;
    let seen = 0;
    if (client < 3) {
      return {
        program: (function* (): Program {
          seen = ((yield* read(key, "update")) as number) + 1; // written at the beginning, and here
          yield* write(key, seen, true);
          return "commit";
        })(),
        ended: (end) => {
          if (!isCommitted(end)) return;
          steps++;
          known.set(key, Math.max(seen, known.get(key) ?? 0));
        },
      };
    }
    return {
      program: orRollBack(
        (function* (): Program {
          least = known.get(key) ?? 0;
          seen = (yield* undone(read(key, "update"))) as number; // as above
          return "commit";
        })(),
      ),
      ended: (end) => {
        if (!isCommitted(end)) return;
        readings++;
        assert(seen >= least, "a reader sees what was reported before", { seed, key, seen, least });
      },
    };
  });
  world.settle();
  return { steps, readings };
}
