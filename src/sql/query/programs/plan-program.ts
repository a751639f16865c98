/** Decides which parts of a scan and its aggregation are pushed down to the tablets (`row-program.ts`). */
import { ByteWriter, utf8 } from "../../../base/bytes.ts";
import { SqlError } from "../../sql-error.ts";
import type { StoredColumn } from "../../values/row-codec.ts";
import type { SqlTypes } from "../../values/sql-type.ts";
import { writeStored } from "../../values/stored-value.ts";
import { byteaType } from "../../values/text-types.ts";
import type { AggregateCall, Expression, Variable } from "../bound/bound-tree.ts";
import { conjunction, variablesInAll } from "../bound/expression.ts";
import type { KeyFilter } from "../loops/typed-batch.ts";
import { compile } from "../run/compile-expression.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { canPushDown, isBuiltIn, isPortable, serialize, withConstants } from "./expression-codec.ts";
import type { NearestSpec } from "./nearest-rows.ts";
import { hasPartialStates } from "./partial-states.ts";
import { encodeProgram, PROGRAM_VERSION, type RowProgram } from "./row-program.ts";

/** An aggregation that is the only consumer of a scan. */
export interface GroupingRequest {
  readonly keys: readonly Expression[];
  readonly aggregates: readonly AggregateCall[];
  /** The scan has this column if tablets aggregate (pushdown/partial-group-row). */
  readonly states: Variable;
}

export interface ScanSpec {
  /** The columns that the scan decodes. */
  readonly columns: readonly { readonly variable: Variable; readonly stored: StoredColumn }[];
  /** The variables that the scan's consumer reads. Undefined: it needs the keys or the stored rows. */
  readonly needed: ReadonlySet<number> | undefined;
  /** The consumer probably takes only the first rows. */
  readonly mayStopEarly: boolean;
  /** The number of rows that the scan reads, if statistics show that. */
  readonly knownRows: number | undefined;
  /** The variables of the row's key and stored form, which a program cannot read. */
  readonly identityIds: readonly number[];
  readonly conditions: readonly Expression[];
  readonly grouping: GroupingRequest | undefined;
  /** pushdown/nearest-rows. It needs stored rows, and applies only if all conditions are pushed down. */
  readonly nearest?: ((runtime: Runtime) => NearestSpec | undefined) | undefined;
  /** Locates the variables of outer queries. */
  readonly outerLayout: RowLayout;
}

export interface PlannedProgram {
  readonly isGrouping: boolean;
  /** pushdown/packed-pages */
  readonly isPacked: boolean;
  readonly mayStopEarly: boolean;
  /** The scan is known to be worth its program. */
  readonly isLarge: boolean;
  /** The conditions that the program does not test. */
  readonly residual: Expression | undefined;
  /** For EXPLAIN. */
  readonly steps: readonly string[];
  /** Returns undefined if nothing is pushed down in this execution. */
  readonly encode: (runtime: Runtime, filters?: readonly KeyFilter[]) => Uint8Array | undefined;
}

/** The program is sent with every request, and so are its key filters. */
const PROGRAM_BYTES_MAX = 256 * 1024;
const FILTER_BYTES_MAX = 384 * 1024;
const LARGE_ROWS = 2_000;
/** A scan is cut into about this many requests, which threads can run in parallel. Each has a fixed cost. */
const REQUESTS = 8;
const REQUEST_ROWS_MIN = 32 * 1024;

export function planProgram({
  columns,
  identityIds,
  needed: consumed,
  mayStopEarly,
  knownRows,
  conditions,
  grouping,
  nearest: requested,
  outerLayout,
}: ScanSpec): PlannedProgram {
  const rowIds = new Set(columns.map(({ variable }) => variable.id));
  const isPushable = (e: Expression | undefined): boolean =>
    e === undefined || (canPushDown(e, rowIds) && variablesInAll([e]).isDisjointFrom(new Set(identityIds)));
  const pushed = new Set(conditions.filter(isPushable));
  const condition = conjunction([...pushed]);
  const residual = conjunction(conditions.filter((e) => !pushed.has(e)));
  const nearest = residual === undefined ? requested : undefined;
  const needed = nearest === undefined ? consumed : undefined;
  const isGrouping =
    grouping !== undefined &&
    residual === undefined &&
    grouping.keys.every(isPushable) &&
    grouping.aggregates.every((call) => isPartial(call) && call.args.every(isPushable) && isPushable(call.filter));

  const programFor = (runtime: Runtime): RowProgram => {
    const fixed = (e: Expression): Expression =>
      withConstants(e, rowIds, (part) => compile(part, outerLayout)([], runtime));
    const aggregates = (isGrouping ? grouping.aggregates : []).map(({ aggregate, args, filter }) => ({
      aggregate,
      args: args.map(fixed),
      filter: filter && fixed(filter),
    }));
    const filterIds = variablesInAll(condition === undefined ? [] : [condition]);
    const read = needed === undefined ? columns.filter(({ variable }) => filterIds.has(variable.id)) : columns;
    const residualIds = variablesInAll(residual === undefined ? [] : [residual]);
    return {
      version: PROGRAM_VERSION,
      columns: read.map(({ variable, stored }) => ({
        id: stored.id,
        variableId: variable.id,
        missing: missingValueOf(stored, runtime.environment.types),
      })),
      packed: needed && read.flatMap(({ variable: { id } }, at) => (needed.has(id) || residualIds.has(id) ? [at] : [])),
      mayStopEarly,
      reportsSkipped: true,
      scannedRowsMax: knownRows === undefined ? undefined : Math.max(REQUEST_ROWS_MIN, Math.ceil(knownRows / REQUESTS)),
      isGenerated: Number.isFinite(runtime.loops.closureRows),
      condition: condition && fixed(condition),
      grouping: isGrouping ? { keys: grouping.keys.map(fixed), aggregates } : undefined,
      nearest: nearest?.(runtime),
    };
  };
  return {
    isGrouping,
    isPacked: needed !== undefined,
    mayStopEarly,
    isLarge: knownRows !== undefined && knownRows >= LARGE_ROWS,
    residual,
    steps: [
      ...(condition === undefined ? [] : ["filter"]),
      ...(isGrouping ? ["aggregate"] : []),
      ...(nearest === undefined ? [] : ["nearest"]),
    ],
    encode: (runtime, filters = []) => {
      try {
        const text = utf8(serialize(programFor(runtime)));
        let bytes = 0;
        const sent = filters
          .toSorted((a, b) => a.words.length - b.words.length)
          .filter(({ words }) => (bytes += words.byteLength) <= FILTER_BYTES_MAX);
        return text.length <= PROGRAM_BYTES_MAX ? encodeProgram(text, sent) : undefined;
      } catch (error) {
        if (!(error instanceof SqlError)) throw error;
        return undefined; // `CASE WHEN n > 0 THEN 1 / $1 END` fails only if there is such a row
      }
    },
  };
}

/** A program only copies the values of a type that it does not know, so it gets them as bytea. */
function missingValueOf({ type, missing }: StoredColumn, types: SqlTypes): RowProgram["columns"][number]["missing"] {
  if (isBuiltIn(type)) return { type: "constant", value: missing, dataType: type, typmod: -1 };
  const stored = new ByteWriter(16);
  if (missing !== null) writeStored(stored, missing, type, types);
  return { type: "constant", value: missing === null ? null : stored.finish(), dataType: byteaType, typmod: -1 };
}

const isPartial = ({ aggregate, isDistinct, order }: AggregateCall): boolean =>
  !isDistinct && order.length === 0 && hasPartialStates(aggregate) && isPortable(aggregate);
