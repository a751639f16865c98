/** Computes columns of typed batches. A column that is only passed through is not copied. */
import { andThen, type MaybePromise } from "../../maybe-promise.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { compile } from "../run/compile-expression.ts";
import type { Compute } from "../run/compute.ts";
import { positionsOf } from "../run/operator.ts";
import type { Runtime } from "../run/runtime.ts";
import { ColumnWriter } from "./column-writer.ts";
import { withoutRelabel } from "./expression-code.ts";
import { type Operand, partsOf } from "./loop-source.ts";
import { type LoopInput, LoopRun, RowLoop } from "./row-loop.ts";
import { columnAt, columnOf, rowsThatFit, sliceOf, TYPED_BYTES_MAX, type TypedBatch } from "./typed-batch.ts";

export class ProjectionLoop {
  /** For each output, the position of the input column that it is. Undefined: it is computed. */
  readonly sources: readonly (number | undefined)[];
  /** The position of an input column, once for each further output that it is. */
  readonly repeated: readonly number[];
  readonly computed: readonly { readonly expression: Expression; readonly compute: Compute }[];
  readonly loop: RowLoop;

  /** An output is a synchronous expression, or the position of an input column. */
  constructor(outputs: readonly (Expression | number)[], input: LoopInput) {
    const positions = positionsOf(input.variables);
    this.sources = outputs.map((output) => {
      if (typeof output === "number") return output;
      const plain = withoutRelabel(output);
      return plain.type === "variable" ? positions.get(plain.variable.id) : undefined;
    });
    const seen = new Set<number>();
    this.repeated = this.sources.filter((at): at is number => at !== undefined && seen.size === seen.add(at).size);
    const expressions = outputs.filter(
      (output, at): output is Expression => typeof output !== "number" && this.sources[at] === undefined,
    );
    this.computed = expressions.map((expression) => ({ expression, compute: compile(expression, input.layout) }));
    this.loop = new RowLoop(input, expressions, (source, code) => {
      const operands = expressions.map((e) => {
        const operand = code.value(e);
        // A time or an oid beyond 32 bits is stored as a float.
        if (e.dataType.representation === "integer") source.bailIf(`(${operand.value} | 0) !== ${operand.value}`);
        return operand;
      });
      for (const [at, operand] of operands.entries()) {
        const writer = source.hoisted(`target.writers[${at}]`);
        source.line(`if (${operand.isNull}) ${writer}.addNull(); else ${writer}.${writeCall(operand)};`);
        if (operand.kind === "bytes") source.line(`work += ${operand.end} - ${operand.start};`);
      }
      return "";
    });
  }
}

function writeCall(operand: Operand): string {
  const { kind, value, scale } = operand;
  switch (kind) {
    case "boolean":
      return `addBoolean(${value})`;
    case "integer":
      return `addInteger(${value})`;
    case "numeric":
      return `addNumeric(${value}, ${scale})`;
    case "float":
      return `addFloat(${value})`;
    case "bytes":
      return `addBytes(${partsOf(operand)})`;
  }
}

export class ProjectionRun {
  readonly run: LoopRun;
  readonly #sources: readonly (number | undefined)[];
  readonly #repeated: readonly number[];
  readonly #writers: readonly ColumnWriter[];
  readonly #runtime: Runtime;

  constructor({ sources, repeated, computed, loop }: ProjectionLoop, runtime: Runtime) {
    const writers = computed.map(() => new ColumnWriter());
    this.#sources = sources;
    this.#repeated = repeated;
    this.#writers = writers;
    this.#runtime = runtime;
    const target = { work: 0, writers };
    this.run = new LoopRun(
      loop,
      target,
      (row) => {
        const values = computed.map(({ compute }) => compute(row, runtime));
        let size = 0;
        for (const [at, { expression }] of computed.entries()) {
          const writer = writers[at] as ColumnWriter; // one for each, as is the value
          writer.addValue(values[at] as SqlValue, expression.dataType, runtime.environment.types);
          size += writer.size;
          if (size >= TYPED_BYTES_MAX) runtime.budget.checkCapacity(size); // typed-batch/bounded
        }
        return size < TYPED_BYTES_MAX;
      },
      runtime,
    );
  }

  /** The result may have only the first rows, because their values are long or because `run` has failed. */
  apply(all: TypedBatch): MaybePromise<TypedBatch> {
    const batch = this.#repeated.length === 0 ? all : sliceOf(all, 0, this.#rowsThatFit(all));
    const writers = this.#writers;
    for (const writer of writers) writer.clear();
    return andThen(writers.length === 0 ? batch.length : this.run.process(batch), (length) => {
      let next = 0;
      const columns = this.#sources.map((position) =>
        position === undefined ? columnOf(writers[next++] as ColumnWriter) : columnAt(batch, position),
      );
      return { length, columns };
    });
  }

  /** typed-batch/bounded */
  #rowsThatFit(batch: TypedBatch): number {
    const columns = this.#repeated.map((position) => columnAt(batch, position));
    const length = rowsThatFit(columns, batch.length);
    if (length > 1) return length;
    let size = 0;
    for (const { spans, rows } of columns) {
      const at = 2 * (rows[0] as number); // a batch is not empty
      size += (spans[at + 1] as number) - (spans[at] as number);
    }
    this.#runtime.budget.checkCapacity(size);
    return length;
  }
}
