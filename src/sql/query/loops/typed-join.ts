/**
 * Hash joins over typed batches. The input that is expected to be smaller is read first, and its keys filter the scans
 * of the other one (`key-filter.ts`). The hash table is always built on the right input. If that does not fit in
 * memory, the row operator takes over and spills.
 */

import type { Expression, Variable } from "../bound/bound-tree.ts";
import { variablesInAll } from "../bound/expression.ts";
import type { JoinSpec } from "../run/join.ts";
import {
  type Batch,
  batchesOf,
  isDeferrable,
  measureOf,
  type Operator,
  operatorOver,
  type TypedBatches,
} from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { FilterLoop, FilterRun } from "./filter-loop.ts";
import { JoinProbe, type ProbeSpec } from "./join-probe.ts";
import { JoinTable } from "./join-table.ts";
import { passedDown } from "./key-filter.ts";
import { KeyLayout } from "./key-index.ts";
import { positionsIn } from "./row-loop.ts";
import { TABLE_BYTES_MAX } from "./typed-aggregate.ts";
import type { KeyFilter } from "./typed-batch.ts";
import { isPure } from "./typed-operators.ts";
import { decoded, encoded, lazily, projected, typedBatchesOf, withTyped } from "./typed-source.ts";

/** A left input that turns out to be larger is not read ahead any further. */
const READ_AHEAD_BYTES_MAX = 8 * 1024 * 1024;

export interface TypedJoinSpec {
  readonly join: JoinSpec;
  /** Creates the row operator. */
  readonly overRows: (join: JoinSpec) => Operator;
  readonly keys: readonly { readonly left: Expression; readonly right: Expression }[];
  /** The expression of `join.condition`. */
  readonly condition: Expression | undefined;
  /** The variables that the consumer reads. */
  readonly needed: ReadonlySet<number>;
  readonly layoutOf: (variables: readonly Variable[]) => RowLayout;
  /** Whether all left rows will probably be consumed, and computing them has no side effects. */
  readonly mayReadAhead: () => boolean;
}

export function typedHashJoin(spec: TypedJoinSpec): Operator {
  const { join, overRows, keys, condition, needed } = spec;
  const { left, right, variables } = join;
  const isTyped = (left.typed ?? right.typed) !== undefined;
  if (!isTyped) return overRows(join);
  if (!isPure(condition) || !keys.every((key) => isPure(key.left) && isPure(key.right))) return overRows(join);
  const prepared = lazily(() => new TypedHashJoin(spec));
  const open = (runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches => prepared().run(runtime, filters);
  const scannedRows = Math.max(left.typed?.scannedRows ?? 0, right.typed?.scannedRows ?? 0);
  return withTyped(overRows(join), { scannedRows, open }, (runtime) =>
    decoded(open(runtime, []), variables, positionsIn(variables, needed), runtime),
  );
}

interface Side {
  readonly operator: Operator;
  readonly layout: KeyLayout;
  /** The columns that the join or its consumer reads. */
  readonly kept: readonly number[];
}

/** Holds no execution state (executor/stateless-plans). */
class TypedHashJoin {
  readonly #spec: TypedJoinSpec;
  readonly #left: Side;
  readonly #right: Side;
  readonly #probe: ProbeSpec;
  readonly #condition: FilterLoop | undefined;
  readonly #readsLeftFirst: boolean;

  constructor(spec: TypedJoinSpec) {
    const { join, keys, condition, needed, layoutOf } = spec;
    const { kind, left, right } = join;
    const read = new Set([...needed, ...variablesInAll(condition === undefined ? [] : [condition])]);
    const sideOf = (operator: Operator, expressions: readonly Expression[]): Side => ({
      operator,
      layout: new KeyLayout(expressions, { variables: operator.variables, layout: layoutOf(operator.variables) }),
      kept: positionsIn(operator.variables, new Set([...read, ...variablesInAll(expressions)])),
    });
    const variables = [...left.variables, ...right.variables];
    this.#spec = spec;
    this.#left = sideOf(
      left,
      keys.map((key) => key.left),
    );
    this.#right = sideOf(
      right,
      keys.map((key) => key.right),
    );
    this.#probe = {
      kind,
      leftKeys: this.#left.layout.keys,
      isLeftRead: left.variables.map(({ id }) => read.has(id)),
      rightWidth: right.variables.length,
    };
    this.#condition = condition && new FilterLoop(condition, { variables, layout: layoutOf(variables) });
    const keepsRight = kind === "right" || kind === "full";
    this.#readsLeftFirst =
      !keepsRight && right.typed !== undefined && left.info.rows < right.info.rows && spec.mayReadAhead();
  }

  async *run(runtime: Runtime, filters: readonly KeyFilter[]): TypedBatches {
    const [left, right] = [this.#left, this.#right];
    const { kind } = this.#probe;
    const leftWidth = left.operator.variables.length;
    const open = ({ operator, layout, kept }: Side, sideFilters: readonly KeyFilter[]): TypedBatches =>
      projected(typedBatchesOf(operator, kept, sideFilters, runtime), layout.projection, runtime);
    // key-filter/only-unmatched. In an outer join, a row would stay without its dropped matches.
    const leftFilters = passedDown(filters, (at) =>
      kind !== "right" && kind !== "full" && at < leftWidth ? at : undefined,
    );
    const rightFilters = passedDown(filters, (at) =>
      (kind === "inner" || kind === "right") && at >= leftWidth ? at - leftWidth : undefined,
    );
    const ahead = new JoinTable(left.layout, left.kept, runtime);
    const table = new JoinTable(right.layout, right.kept, runtime);
    let lefts: TypedBatches | undefined;
    let rights: TypedBatches | undefined;
    try {
      let leftFailure: { readonly error: unknown } | undefined;
      if (this.#readsLeftFirst) {
        lefts = open(left, leftFilters);
        const isComplete = await ahead.fill(lefts, READ_AHEAD_BYTES_MAX, false).catch((error: unknown) => {
          if (!isDeferrable(error, runtime)) throw error;
          leftFailure = { error }; // operator/rows-before-error
          return true;
        });
        if (isComplete)
          rightFilters.push(...(await ahead.keyFilters(right.layout.keys, right.operator.variables.length)));
      }
      rights = open(right, rightFilters);
      const fits = (await table.fill(rights, TABLE_BYTES_MAX, true)) && (await table.index());
      if (fits && (kind === "inner" || kind === "semi" || kind === "right")) {
        if (table.keyCount === 0 && kind !== "right" && leftFailure === undefined) return;
        if (lefts === undefined && left.operator.typed !== undefined)
          leftFilters.push(...(await table.keyFilters(left.layout.keys, leftWidth)));
      }
      lefts ??= open(left, leftFilters);
      const allLefts = resumed(ahead, lefts, leftFailure);
      if (fits) {
        const condition =
          this.#condition && new FilterRun(this.#condition, runtime, measureOf(this.#spec.join.info, runtime));
        yield* new JoinProbe(this.#probe, table, condition, runtime).join(allLefts);
      } else yield* this.#spilled(allLefts, resumed(table, rights, undefined), runtime);
    } finally {
      ahead.close();
      table.close();
      await lefts?.return();
      await rights?.return();
    }
  }

  #spilled(lefts: TypedBatches, rights: TypedBatches, runtime: Runtime): TypedBatches {
    const { join, overRows, needed } = this.#spec;
    const rowsOf = ({ operator, kept }: Side, batches: TypedBatches): Operator =>
      operatorOver(operator, decoded(batches, operator.variables, kept, runtime));
    const inputs = { left: rowsOf(this.#left, lefts), right: rowsOf(this.#right, rights) };
    const rows: AsyncIterable<Batch> = batchesOf(
      { ...overRows({ ...join, ...inputs }), info: { ...join.info } },
      runtime,
    );
    return encoded(rows, join.variables, positionsIn(join.variables, needed), runtime);
  }
}

/** The buffered rows of an input, then its remaining ones. */
async function* resumed(
  buffered: JoinTable,
  rest: TypedBatches,
  failure: { readonly error: unknown } | undefined,
): TypedBatches {
  yield* buffered.batches();
  buffered.close();
  if (failure !== undefined) throw failure.error;
  yield* rest;
}
