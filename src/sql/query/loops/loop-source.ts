/**
 * The source text of one loop over a typed batch, while it is built: its variables, column reads and constants.
 *
 * loops/bail-out. Generated code handles the common values, and never raises an error. At an overflow, a division by
 *     zero, a NaN, a long string or a function that it does not know, it returns before the row has had any effect. The
 *     closures evaluate that row, and the loop resumes after it. So results and errors are those of the closures.
 */
import type { SqlType } from "../../values/sql-type.ts";
import type { Expression } from "../bound/bound-tree.ts";
import { type ConstantUse, STRING_BYTES_MAX } from "./loop-constants.ts";
import { SCALE_MAX } from "./loop-helpers.ts";

/**
 * How generated code holds a value. "integer": a safe integer, also for int8, dates and timestamps. "numeric": a safe
 * integer and a scale. "float": a finite double. "bytes": a part of an array.
 */
export type Kind = "boolean" | "integer" | "numeric" | "float" | "bytes";

/** Each field is a JavaScript expression without side effects. A NULL has the value false, 0 or an empty string. */
export interface Operand {
  readonly kind: Kind;
  readonly isNull: string;
  /** For bytes: the array. */
  readonly value: string;
  readonly scale: string;
  readonly start: string;
  readonly end: string;
}

const kinds: Partial<Record<SqlType["representation"], Kind>> = {
  boolean: "boolean",
  integer: "integer",
  bigint: "integer",
  numeric: "numeric",
  float4: "float",
  float8: "float",
  text: "bytes",
  "padded-text": "bytes",
  bytes: "bytes",
  uuid: "bytes",
};

export const kindOf = (type: SqlType): Kind | undefined => kinds[type.representation];

/** A loop returns when it has inspected this many bytes of strings, so that its work is charged in time. */
const WORK_MAX = 128 * 1024;

export const BAIL = "break rows;";

export class LoopSource {
  readonly constants: { readonly expression: Expression; readonly use: ConstantUse }[] = [];
  /** How many expressions always bail out. */
  unsupported = 0;
  readonly #prologue: string[] = [];
  readonly #body: string[] = [];
  readonly #declaredColumns = new Set<number>();
  /** The operands that are in scope, by variable id. */
  #variables = new Map<number, Operand>();
  #names = 0;

  name(prefix: string): string {
    return `${prefix}${this.#names++}`;
  }

  line(statement: string): void {
    this.#body.push(statement);
  }

  /** Adds a statement before the loop. */
  before(statement: string): void {
    this.#prologue.push(statement);
  }

  /** Declares a variable with this value, and returns its name. */
  local(expression: string): string {
    const name = this.name("v");
    this.line(`const ${name} = ${expression};`);
    return name;
  }

  /** loops/bail-out */
  bailIf(condition: string): void {
    this.line(`if (${condition}) ${BAIL}`);
  }

  /** loops/bail-out. Returns an operand for the unreachable code that follows. */
  bail(kind: Kind): Operand {
    this.unsupported++;
    this.line(BAIL);
    return this.declare(kind);
  }

  /** `head { … }`. The variables that `build` reads go out of scope afterwards. */
  block(head: string, build: () => void): void {
    const outer = this.#variables;
    this.#variables = new Map(outer);
    this.line(`${head} {`);
    build();
    this.line("}");
    this.#variables = outer;
  }

  /** Returns false, and leaves the loop as it was, if `build` adds an expression that always bails out. */
  attempt(build: () => void): boolean {
    const [length, unsupported, variables] = [this.#body.length, this.unsupported, new Map(this.#variables)];
    build();
    if (this.unsupported === unsupported) return true;
    this.#body.length = length;
    this.#variables = variables;
    return false;
  }

  variable(id: number): Operand | undefined {
    return this.#variables.get(id);
  }

  define(id: number, operand: Operand): Operand {
    this.#variables.set(id, operand);
    return operand;
  }

  /** Declares variables for a NULL, which can be assigned. */
  declare(kind: Kind): Operand {
    const [isNull, value] = [this.name("n"), this.name("v")];
    const initial = kind === "boolean" ? "false" : kind === "bytes" ? "noBytes" : "0";
    this.line(`let ${isNull} = true, ${value} = ${initial};`);
    const extra = (prefix: string, isUsed: boolean): string => {
      if (!isUsed) return "0";
      const name = this.name(prefix);
      this.line(`let ${name} = 0;`);
      return name;
    };
    const [start, end] = [extra("s", kind === "bytes"), extra("e", kind === "bytes")];
    return { kind, isNull, value, scale: extra("k", kind === "numeric"), start, end };
  }

  /** `target` comes from `declare`. */
  assign(target: Operand, source: Operand): void {
    for (const part of ["isNull", "value", "scale", "start", "end"] as const)
      if (target[part] !== "0") this.line(`${target[part]} = ${source[part]};`);
  }

  /** Locates a value of the current row, without decoding it. */
  span(position: number): Operand {
    if (!this.#declaredColumns.has(position))
      this.before(
        `const { bytes: bytes${position}, spans: spans${position}, rows: rows${position} } = columns[${position}];`,
      );
    this.#declaredColumns.add(position);
    const at = this.local(`rows${position}[i] << 1`);
    const [start, end] = [this.local(`spans${position}[${at}]`), this.local(`spans${position}[${at} + 1]`)];
    return { kind: "bytes", isNull: `(${start} < 0)`, value: `bytes${position}`, scale: "0", start, end };
  }

  /** Decodes a value of the current row, as `values/stored-value.ts` does. */
  column(position: number, type: SqlType, kind: Kind): Operand {
    const span = this.span(position);
    const { isNull, value: bytes, start, end } = span;
    if (kind === "bytes") {
      this.bailIf(`${end} - ${start} > ${STRING_BYTES_MAX}`);
      this.line(`work += ${end} - ${start};`);
      return span;
    }
    if (kind === "boolean") return scalar(kind, isNull, this.local(`!${isNull} && ${bytes}[${start}] === 1`));
    if (kind === "float") {
      const value = this.local(`${isNull} ? 0 : readFloat(${bytes}, ${start})`);
      this.bailIf(`${value} - ${value} !== 0`);
      return scalar(kind, isNull, value);
    }
    if (kind === "integer") {
      const long = type.representation === "bigint" ? "readLong" : "readFloat";
      return scalar(kind, isNull, this.#integer(span, start, long));
    }
    // The two highest bits of the scale mark NaN and the infinities.
    const scale = this.local(`${isNull} ? 0 : ${bytes}[${start}] | ${bytes}[${start} + 1] << 8`);
    this.bailIf(`${scale} > ${SCALE_MAX}`);
    return scalar(kind, isNull, this.#integer(span, this.local(`${start} + 2`), "readLong"), scale);
  }

  #integer({ isNull, value: bytes, end }: Operand, start: string, readLong: string): string {
    const value = this.name("v");
    const byte = (offset: number): string => `${bytes}[${start} + ${offset}]`;
    this.line(`let ${value} = 0;
if (${end} - ${start} === 4) ${value} = ${byte(0)} | ${byte(1)} << 8 | ${byte(2)} << 16 | ${byte(3)} << 24;
else if (${end} - ${start} === 2) ${value} = (${byte(0)} << 16 | ${byte(1)} << 24) >> 16;
else if (${end} - ${start} === 1) ${value} = ${byte(0)} << 24 >> 24;
else if (!${isNull}) { ${value} = ${readLong}(${bytes}, ${start}, ${end}); if (${value} !== ${value}) ${BAIL} }`);
    return value;
  }

  /** Returns the name of a `LoopConstant`. */
  constant(expression: Expression, use: ConstantUse): string {
    const name = this.name("c");
    this.before(`const ${name} = constants[${this.constants.length}];`);
    this.constants.push({ expression, use });
    this.bailIf(this.hoisted(`${name}.isUnfit`));
    return name;
  }

  /** Like `local`, before the loop. */
  hoisted(expression: string): string {
    const name = this.name("h");
    this.before(`const ${name} = ${expression};`);
    return name;
  }

  /** The body of a `GeneratedLoop`. `epilogue` runs after the last row, and after a bail-out. */
  text(epilogue: string): string {
    return [
      ...this.#prologue,
      "let i = from, work = 0;",
      `rows: for (; i < to && work < ${WORK_MAX}; i++) {`,
      ...this.#body,
      "}",
      epilogue,
      "target.work = work;",
      "return i;",
    ].join("\n");
  }
}

export const scalar = (kind: Kind, isNull: string, value: string, scale = "0"): Operand => ({
  kind,
  isNull,
  value,
  scale,
  start: "0",
  end: "0",
});

/** The arguments that pass a string to a helper. */
export const partsOf = ({ value, start, end }: Operand): string => `${value}, ${start}, ${end}`;
