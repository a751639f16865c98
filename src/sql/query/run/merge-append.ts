/** Combines the scans of the partitions that are chosen when the operator starts. */
import { stopProgram } from "../../storage/point-reads.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Variable } from "../bound/bound-tree.ts";
import {
  type Batch,
  type BatchCursor,
  batchesOf,
  batchRows,
  concatRows,
  fromGenerator,
  type Operator,
  type OperatorInfo,
  open,
} from "./operator.ts";
import type { Runtime } from "./runtime.ts";
import { type CompiledSortKey, compareKeys } from "./sort.ts";

type Choose = (runtime: Runtime) => readonly Operator[];

export function appendChosen(choose: Choose, variables: readonly Variable[], info: OperatorInfo): Operator {
  async function* run(inputs: readonly Operator[], runtime: Runtime): AsyncGenerator<Batch, void> {
    for (const input of inputs) yield* batchesOf(input, runtime);
  }
  return combined(choose, run, variables, info, concatRows);
}

function combined(
  choose: Choose,
  run: (inputs: readonly Operator[], runtime: Runtime) => AsyncGenerator<Batch, void>,
  variables: readonly Variable[],
  info: OperatorInfo,
  atOnce: typeof concatRows,
): Operator {
  const openChosen = (runtime: Runtime): BatchCursor => {
    const inputs = choose(runtime);
    const [only] = inputs;
    return only !== undefined && inputs.length === 1 ? open(only, runtime) : fromGenerator(run(inputs, runtime));
  };
  return { variables, info, open: openChosen, point: (runtime, take) => atOnce(choose(runtime), runtime, take) };
}

/** The unread rows of one input. */
interface Head {
  readonly cursor: BatchCursor;
  rows: Batch;
  at: number;
  key: readonly SqlValue[];
}

/** Merges inputs that are sorted by the keys. It returns a batch before it reads more from an input. */
export function mergeChosen(
  choose: Choose,
  keys: readonly CompiledSortKey[],
  variables: readonly Variable[],
  info: OperatorInfo,
): Operator {
  const compare = compareKeys(keys);
  async function* run(inputs: readonly Operator[], runtime: Runtime): AsyncGenerator<Batch, void> {
    const all: Head[] = [];
    /** In descending order of their keys. */
    const heads: Head[] = [];
    const enqueue = (head: Head): void => {
      const row = head.rows[head.at];
      if (row === undefined) return;
      head.key = keys.map(({ compute }) => compute(row, runtime));
      heads.splice(heads.findLastIndex(({ key }) => compare(key, head.key) >= 0) + 1, 0, head);
    };
    const fill = async (head: Head): Promise<void> => {
      [head.rows, head.at] = [(await head.cursor.next()) ?? [], 0];
      enqueue(head);
    };
    try {
      for (const input of inputs) {
        const head = { cursor: open(input, runtime), rows: [], at: 0, key: [] };
        all.push(head);
        await fill(head);
      }
      let merged: SqlRow[] = [];
      for (let head = heads.pop(); head !== undefined; head = heads.pop()) {
        merged.push(head.rows[head.at++] ?? []);
        if (head.at < head.rows.length && merged.length < batchRows) {
          enqueue(head);
          continue;
        }
        await runtime.spend(merged.length);
        yield merged;
        merged = [];
        if (head.at < head.rows.length) enqueue(head);
        else await fill(head);
      }
    } finally {
      for (const { cursor } of all) await cursor.close();
    }
  }
  const ofOneInput: typeof concatRows = (inputs, runtime, take) =>
    inputs.length > 1 ? stopProgram() : concatRows(inputs, runtime, take);
  return combined(choose, run, variables, info, ofOneInput);
}
