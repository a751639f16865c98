/** `ctid = …` and `ctid = ANY (…)` as reads by key, because a `ctid` is the key of its row. */
import { compareBytes } from "../../../base/bytes.ts";
import { keyName } from "../../../txn/key-name.ts";
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import { PREFIX_BYTES, storagePrefix } from "../../storage/row-keys.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { keyOf, some } from "../bound/expression.ts";
import { batchRows } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { type Span, spanOf, valuesOf } from "./key-spans.ts";

/** Returns undefined unless the predicates list the values of the `ctid` of this scan. */
export function tidSpan(
  key: Variable,
  conditions: readonly Expression[],
  tableIds: ReadonlySet<number>,
): Span | undefined {
  const found: Expression[] = [];
  const isCtid = (e: Expression): boolean =>
    e.type === "call" &&
    e.call.name === "ctid" &&
    e.args.some((it) => it.type === "variable" && it.variable.id === key.id);
  conditions.some((condition) => some(condition, (e) => isCtid(e) && found.push(e) > 0));
  const span = spanOf(
    found.map((expression) => ({ expression, key: keyOf(expression) })),
    conditions,
    tableIds,
  );
  return span.equal.some(({ operator }) => operator !== "null") ? span : undefined;
}

/** The distinct keys of the span. A client can write any `tid`, so only the rows of this storage count. */
export function tidKeys(
  storage: number,
  { equal }: Span,
  layout: RowLayout,
): (runtime: Runtime) => MaybePromise<readonly Uint8Array[]> {
  const [values] = equal.map((comparison) => valuesOf(comparison, layout));
  const prefix = storagePrefix(storage);
  const add = (keys: Map<string, Uint8Array>, items: readonly SqlValue[]): Map<string, Uint8Array> => {
    for (const key of items) {
      const isRow = key instanceof Uint8Array && key.length > PREFIX_BYTES;
      if (isRow && compareBytes(key.subarray(0, PREFIX_BYTES), prefix) === 0) keys.set(keyName(key), key);
    }
    return keys;
  };
  const inSteps = async (items: readonly SqlValue[], runtime: Runtime): Promise<readonly Uint8Array[]> => {
    const keys = new Map<string, Uint8Array>();
    for (let at = 0; at < items.length; at += batchRows) {
      add(keys, items.slice(at, at + batchRows));
      await runtime.spend(batchRows);
    }
    return [...keys.values()];
  };
  return (runtime) =>
    andThen(values?.(runtime) ?? [], (items) =>
      items.length > batchRows ? inSteps(items, runtime) : [...add(new Map(), items).values()],
    );
}
