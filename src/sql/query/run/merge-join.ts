/**
 * Merge join: an equi-join of two inputs that are sorted by their join keys, such as two tables read by primary key. It
 * buffers only the right rows of one key, and preserves the order of the left side.
 * Source  Blasgen & Eswaran 1977, "Storage and Access in Relational Data Bases", method 1
 */
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Compute } from "./compute.ts";
import type { HashKeys } from "./hash-join.ts";
import { type JoinSpec, nulls, Output } from "./join.ts";
import {
  type Batch,
  batchesOf,
  batchRows,
  countFiltered,
  failAfter,
  fromGenerator,
  type Operator,
} from "./operator.ts";
import { type RowFormat, rowFormat } from "./row-file.ts";
import { RowStore } from "./row-store.ts";
import type { Runtime } from "./runtime.ts";
import { ascending, compareKeys } from "./sort.ts";

/** Both inputs ascend, with nulls last. Not for RIGHT and FULL joins. */
export function mergeJoin(spec: JoinSpec, keys: Pick<HashKeys, "left" | "right" | "types">): Operator {
  const { kind, left, right, variables, condition, info } = spec;
  const compare = compareKeys(keys.types.map(ascending));
  const emptyRight = nulls(right.variables.length);
  const isSemiOrAnti = kind === "semi" || kind === "anti";

  async function* run(runtime: Runtime): AsyncGenerator<Batch, void> {
    const keyOf = (computes: readonly Compute[], row: SqlRow): readonly SqlValue[] =>
      computes.map((compute) => compute(row, runtime));
    const output = new Output(runtime);
    const rights = batchesOf(right, runtime);
    /** The current right batch, unread from `at` on. Undefined at the end of the input. */
    let rightBatch: Batch | undefined = [];
    let at = 0;
    let lastKey: readonly SqlValue[] | undefined;
    const format = (): RowFormat => rowFormat(right, runtime);
    let matches = new RowStore(runtime, format);
    try {
      for await (const batch of batchesOf(left, runtime)) {
        for (const row of batch) {
          const key = keyOf(keys.left, row);
          if (lastKey === undefined || compare(key, lastKey) !== 0) {
            lastKey = key;
            const closed = matches.close();
            if (closed !== undefined) await closed;
            matches = new RowStore(runtime, format);
            // a null equals nothing
            while (rightBatch !== undefined && !key.includes(null)) {
              const other: SqlRow | undefined = rightBatch[at];
              if (other === undefined) {
                await output.pause(rightBatch.length);
                const next = await rights.next();
                [rightBatch, at] = [next.done === true ? undefined : next.value, 0];
                continue;
              }
              if (runtime.budget.isDue) await runtime.spend(0);
              const order = compare(keyOf(keys.right, other), key);
              if (order > 0) break;
              at++;
              if (order < 0) continue;
              const added = matches.add([other]);
              if (added !== undefined) await added;
            }
          }
          let hasMatch = false;
          for (let i = 0; i < matches.count; i++) {
            const other = matches.loaded(i) ?? ((await matches.from(i))[0] as SqlRow); // the index is in bounds
            if (runtime.budget.isDue) await runtime.spend(0);
            const joined = [...row, ...other];
            const value = condition === undefined ? true : condition(joined, runtime);
            if ((value instanceof Promise ? await value : value) !== true) {
              countFiltered(info, 1, runtime);
              continue;
            }
            hasMatch = true;
            if (isSemiOrAnti) break;
            output.push(joined);
            if (!output.isFull) continue;
            yield output.flush();
            await output.pause(batchRows);
          }
          if (isSemiOrAnti && hasMatch === (kind === "semi")) output.push(row);
          if (!hasMatch && kind === "left") output.push([...row, ...emptyRight]);
          if (output.isFull) yield output.flush();
          const pause = output.pause(1 + matches.count);
          if (pause !== undefined) await pause;
        }
        yield output.flush();
      }
    } catch (error) {
      yield* failAfter(output.flush(), error, runtime);
    } finally {
      await matches.close();
      await rights.return();
    }
  }
  return { variables, info, open: (runtime) => fromGenerator(run(runtime)) };
}
