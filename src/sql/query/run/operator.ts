/**
 * Operators run a plan. Each pulls batches of rows from those below it.
 *
 * `next` gives a promise only where it has to wait. A point read therefore costs one promise, and the operators above it none.
 */
import type { SqlRow } from "../../session/sql-session.ts";
import { follow, type Soon } from "../../soon.ts";
import type { Expression, SortKey, Variable } from "../bound/bound-tree.ts";
import type { Execution } from "../query-plan.ts";
import { Runtime } from "./runtime.ts";

export type Batch = readonly SqlRow[];

/** Goes on with all values, and waits only if one of them is not there yet. */
export function allOf<T, R>(values: readonly Soon<T>[], map: (values: readonly T[]) => R): Soon<R> {
  const waiting = values.filter((value) => value instanceof Promise);
  if (waiting.length === 0) return map(values as readonly T[]); // none is a promise
  return (async () => {
    const known: T[] = [];
    for (const value of values) known.push(value instanceof Promise ? await value : value);
    return map(known);
  })();
}

/** Small enough that a turn stays short, large enough that the costs of a batch do not count. */
export const batchRows = 500;

export interface Cursor {
  /** Some rows, never none; undefined at the end. */
  next(): Soon<Batch | undefined>;
  /** May be called at any time, and again. */
  close(): Soon<void>;
}

export interface Operator {
  /** What stands where in its rows. */
  readonly variables: readonly Variable[];
  /** For EXPLAIN. */
  readonly shown: ShownOperator;
  open(runtime: Runtime): Cursor;
  /** For rows that are read by their keys: a join asks for those of many rows at once. */
  readonly keyed?: KeyedRows;
  /** It reads rows by their keys, and does nothing else that may have to wait. */
  readonly isDirect?: boolean;
  /** It is direct, and gives each row that it finds. */
  readonly isByKey?: boolean;
}

export interface KeyedRows {
  keys(runtime: Runtime): Soon<readonly Uint8Array[]>;
  /** The rows, from the values that the keys have. */
  take(keys: readonly Uint8Array[], values: readonly (Uint8Array | undefined)[], runtime: Runtime): Batch | undefined;
}

export type ShownDetail = readonly [name: string, what: string | readonly Expression[] | readonly SortKey[]];

export interface ShownOperator {
  /** `Seq Scan on users u` */
  readonly title: string;
  /** `Filter: (age > 30)`, in order. Text is made of it only when somebody asks. */
  readonly details: readonly ShownDetail[];
  readonly inputs: readonly Operator[];
  readonly rows: number;
  readonly cost: number;
}

/** One run of a whole plan. Its files are gone after its last rows, after an error, and when it is closed. */
export function start(operator: Operator, execution: Execution): Cursor {
  if (operator.isDirect === true) return open(operator, new Runtime(execution));
  const runtime = new Runtime(execution, true);
  const cursor = open(operator, runtime);
  const taken = (batch: Batch | undefined): Soon<Batch | undefined> => {
    if (batch === undefined) return runtime.end()?.then(() => undefined);
    runtime.handedOver();
    return batch;
  };
  const failed = async (error: unknown): Promise<never> => {
    await runtime.end();
    throw error;
  };
  return {
    next: () => {
      try {
        const batch = cursor.next();
        return batch instanceof Promise ? batch.then(taken, failed) : taken(batch);
      } catch (error) {
        return failed(error);
      }
    },
    close: () => follow(cursor.close(), () => runtime.end()),
  };
}

/** Opens an operator; under EXPLAIN ANALYZE it counts what comes out. */
export function open(operator: Operator, runtime: Runtime): Cursor {
  const { measures } = runtime;
  if (measures === undefined) return operator.open(runtime);
  // a select list shares the line of its input, and is opened first: only it counts
  const above = runtime.measured;
  runtime.measured = operator.shown;
  const cursor = operator.open(runtime);
  runtime.measured = above;
  if (above === operator.shown) return cursor;
  let measure = measures.get(operator.shown);
  if (measure === undefined) measures.set(operator.shown, (measure = { rows: 0, loops: 0, milliseconds: 0 }));
  measure.loops++;
  const counted = measure;
  const clock = runtime.environment.clock;
  const count = (batch: Batch | undefined, from: bigint): Batch | undefined => {
    counted.rows += batch?.length ?? 0;
    counted.milliseconds += Number(clock() - from) / 1000;
    return batch;
  };
  return {
    next: () => {
      const from = clock();
      const batch = cursor.next();
      return batch instanceof Promise ? batch.then((rows) => count(rows, from)) : count(batch, from);
    },
    close: () => cursor.close(),
  };
}

/** A cursor over a generator: for operators whose work is worth more than its promises. */
export function fromGenerator(batches: AsyncGenerator<Batch, void>): Cursor {
  return {
    next: async () => {
      for (;;) {
        const { done, value } = await batches.next();
        if (done === true) return undefined;
        if (value.length > 0) return value;
      }
    },
    close: async () => {
      await batches.return();
    },
  };
}

export const emptyCursor: Cursor = { next: () => undefined, close: () => undefined };

/** These rows at once. */
export function fromRows(rows: Batch): Cursor {
  let left: Batch | undefined = rows.length === 0 ? undefined : rows;
  return {
    next: () => {
      const batch = left;
      left = undefined;
      return batch;
    },
    close: () => undefined,
  };
}

/** All batches of an operator, closed at the end however the loop ends. */
export async function* batchesOf(operator: Operator, runtime: Runtime): AsyncGenerator<Batch, void> {
  const cursor = open(operator, runtime);
  try {
    for (;;) {
      const next = cursor.next();
      const batch = next instanceof Promise ? await next : next;
      if (batch === undefined) return;
      yield batch;
    }
  } finally {
    const closed = cursor.close();
    if (closed !== undefined) await closed;
  }
}

export const positionsOf = (variables: readonly Variable[]): ReadonlyMap<number, number> =>
  new Map(variables.map(({ id }, i) => [id, i]));
