/** Reads a virtual table: all its rows, or those that one of several equalities selects. */
import { awaited } from "../../maybe-promise.ts";
import type { Producer } from "../../producer.ts";
import type { Variable } from "../bound/bound-tree.ts";
import type { VirtualTable } from "../query-plan.ts";
import type { Compute } from "./compute.ts";
import { type Batch, fromProducer, type Operator, type OperatorInfo } from "./operator.ts";
import type { Runtime } from "./runtime.ts";

export interface VirtualScan {
  readonly table: VirtualTable;
  readonly variables: readonly Variable[];
  /** The position in `table.columns` of each variable. */
  readonly columns: readonly number[];
  readonly keys: readonly { readonly column: number; readonly value: Compute }[];
  readonly info: OperatorInfo;
}

/** A column may take as long as planning a view, so the batches are small. */
const BATCH_ROWS = 100;

function* batches({ table, columns, keys }: VirtualScan, runtime: Runtime): Producer<Batch> {
  const { execution } = runtime;
  const values = keys.map(({ column, value }) => ({ column, value: value([], runtime) }));
  if ("scan" in table) {
    const pages = table.scan(execution, values, columns)[Symbol.asyncIterator]();
    for (let page = yield* awaited(pages.next()); page.done !== true; page = yield* awaited(pages.next())) {
      yield* awaited(runtime.spend(Math.max(BATCH_ROWS, page.value.length)));
      if (page.value.length > 0) yield page.value;
    }
    return;
  }
  const rows = yield* awaited(table.find(execution, values));
  for (let at = 0; at < rows.length; at += BATCH_ROWS) {
    const batch = yield* awaited(table.read(execution, rows.slice(at, at + BATCH_ROWS), columns));
    yield* awaited(runtime.spend(batch.length));
    if (batch.length > 0) yield batch;
  }
}

export const virtualScan = (scan: VirtualScan): Operator => ({
  variables: scan.variables,
  info: scan.info,
  open: (runtime) => fromProducer(batches(scan, runtime)),
});
