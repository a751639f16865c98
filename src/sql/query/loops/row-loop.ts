/** Runs a loop over typed batches: generated code for as many rows as it takes, and closures for the rest. */
import { BYTE_WORK } from "../../budget/budget.ts";
import type { MaybePromise } from "../../maybe-promise.ts";
import type { SqlRow } from "../../values/sql-row.ts";
import type { SqlType, SqlTypes } from "../../values/sql-type.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { type StoredReader, storedReader } from "../../values/stored-value.ts";
import type { Expression, Variable } from "../bound/bound-tree.ts";
import { variablesInAll } from "../bound/expression.ts";
import { compile } from "../run/compile-expression.ts";
import { isDeferrable, positionsOf } from "../run/operator.ts";
import type { RowLayout } from "../run/row-layout.ts";
import type { Runtime } from "../run/runtime.ts";
import { ExpressionCode } from "./expression-code.ts";
import { type GeneratedLoop, type LoopTarget, loopCache } from "./generated-code.ts";
import { bindConstant, type ConstantSpec, type LoopConstant } from "./loop-constants.ts";
import { LoopSource } from "./loop-source.ts";
import { type Column, columnAt, type TypedBatch } from "./typed-batch.ts";

/** The work of a row that closures evaluate, and of one node of generated code. */
const CLOSURE_ROW_WORK = 500;
const NODE_WORK = 3;
/** The base charge per row covers decoding a shorter value. */
const LONG_VALUE_BYTES = 256;

/** The batches that a loop reads. */
export interface LoopInput {
  readonly variables: readonly { readonly id: number; readonly type: SqlType }[];
  /** For closures over rows of these variables. */
  readonly layout: RowLayout;
}

/** The positions of the variables with these ids. */
export const positionsIn = (variables: readonly Pick<Variable, "id">[], ids: ReadonlySet<number>): number[] =>
  variables.flatMap(({ id }, at) => (ids.has(id) ? [at] : []));

/** Decodes rows of batches. Columns other than those at `positions` are NULL. */
export class RowDecoder {
  readonly #width: number;
  readonly #positions: readonly number[];
  readonly #readers: readonly StoredReader[];

  constructor(variables: LoopInput["variables"], positions: readonly number[], types: SqlTypes) {
    this.#width = variables.length;
    this.#positions = positions;
    this.#readers = positions.map((at) => ownedReader((variables[at] as Variable).type, types)); // it is a position
  }

  row(batch: TypedBatch, i: number, runtime: Pick<Runtime, "budget">): SqlValue[] {
    const positions = this.#positions;
    const readers = this.#readers;
    const row = new Array<SqlValue>(this.#width);
    if (positions.length < row.length) for (let at = 0; at < row.length; at++) row[at] = null;
    for (let j = 0; j < positions.length; j++) {
      const position = positions[j] as number; // in bounds, here and below
      const { bytes, spans, rows }: Column = columnAt(batch, position);
      const at = 2 * (rows[i] as number);
      const start = spans[at] as number;
      const end = spans[at + 1] as number;
      if (end - start > LONG_VALUE_BYTES) runtime.budget.created(end - start);
      row[position] = start < 0 ? null : (readers[j] as StoredReader)(bytes, start, end);
    }
    return row;
  }
}

/** A decoded bytea is a view, also inside an array or a record, so it needs a copy (typed-batch/borrowed). */
function ownedReader(type: SqlType, types: SqlTypes): StoredReader {
  const read = storedReader(type, types);
  if (!["bytes", "array", "record"].includes(type.representation)) return read;
  return (bytes, start, end) => read(new Uint8Array(bytes.subarray(start, end)), 0, end - start);
}

interface Generated {
  readonly loop: GeneratedLoop | undefined;
  readonly constants: readonly ConstantSpec[];
  readonly nodes: number;
}

/** Adds the statements for one row, and returns those that follow the loop. */
type Build = (source: LoopSource, code: ExpressionCode) => string;

/** Holds no execution state (executor/stateless-plans). Its code is generated when an execution first needs it. */
export class RowLoop {
  readonly input: LoopInput;
  /** The columns that the expressions read. */
  readonly positions: readonly number[];
  readonly #build: Build;
  #generated: Generated | undefined;

  constructor(input: LoopInput, expressions: readonly Expression[], build: Build) {
    this.input = input;
    this.positions = positionsIn(input.variables, variablesInAll(expressions));
    this.#build = build;
  }

  get generated(): Generated {
    if (this.#generated !== undefined) return this.#generated;
    const { variables, layout } = this.input;
    const source = new LoopSource();
    const code = new ExpressionCode(source, positionsOf(variables));
    const loop = loopCache.compile(source.text(this.#build(source, code)));
    const constants = source.constants.map(({ expression, use }) => ({
      compute: compile(expression, layout),
      type: expression.dataType,
      use,
    }));
    return (this.#generated = { loop, constants, nodes: code.nodes });
  }
}

/** Evaluates one row with closures. Returns false to end the batch after this row. */
type Fallback = (row: SqlRow, batch: TypedBatch, i: number) => boolean;

/** One execution of a loop. */
export class LoopRun {
  /** The error of the row at which `process` has stopped (operator/rows-before-error). */
  failure: { readonly error: unknown } | undefined;
  readonly #loop: RowLoop;
  readonly #target: LoopTarget;
  readonly #fallback: Fallback;
  readonly #runtime: Runtime;
  #decoder: RowDecoder | undefined;
  #constants: readonly LoopConstant[] | undefined;
  #rowsSeen = 0;

  constructor(loop: RowLoop, target: LoopTarget, fallback: Fallback, runtime: Runtime) {
    this.#loop = loop;
    this.#target = target;
    this.#fallback = fallback;
    this.#runtime = runtime;
  }

  /** Returns the number of rows that it has processed. Asynchronous only if closures use up a time slice. */
  process(batch: TypedBatch, from = 0): MaybePromise<number> {
    const runtime = this.#runtime;
    const { budget } = runtime;
    const { columns, length } = batch;
    if (from === 0) this.#rowsSeen += length;
    const generated = this.#rowsSeen > runtime.loops.closureRows ? this.#loop.generated : undefined;
    for (let i = from; i < length;) {
      if (generated?.loop !== undefined) {
        this.#constants ??= generated.constants.map((constant) => bindConstant(constant, runtime));
        loopCache.prime(generated.loop, columns, this.#constants, this.#target);
        const next = generated.loop(columns, i, length, this.#constants, this.#target);
        loopCache.rows.generated += next - i;
        budget.spend((next - i) * generated.nodes * NODE_WORK + this.#target.work * BYTE_WORK);
        i = next;
        if (i === length) break;
      }
      loopCache.rows.closures++;
      const { input, positions } = this.#loop;
      this.#decoder ??= new RowDecoder(input.variables, positions, runtime.environment.types);
      try {
        if (!this.#fallback(this.#decoder.row(batch, i, runtime), batch, i)) return i + 1;
      } catch (error) {
        if (!isDeferrable(error, runtime)) throw error;
        this.failure = { error };
        return i;
      }
      const next = ++i;
      budget.spend(CLOSURE_ROW_WORK);
      const pause = budget.isDue ? runtime.spend(0) : undefined;
      if (pause !== undefined) return pause.then(() => this.process(batch, next));
    }
    return length;
  }

  /** For a caller that has passed on the rows before the failed one. */
  throwIfFailed(): void {
    if (this.failure !== undefined) throw this.failure.error;
  }
}
