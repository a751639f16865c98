/**
 * Infers the names and types of the columns of a CSV file from its rows, and whether the first row is its header.
 *
 * text-file/certain-header. A first row with a name above a column of numbers or times is a header, and so is that of
 *     a file with only text. It is data only if something in it cannot be a name. Otherwise it is an error:
 *
 *     region,2024      north,17       1,Ada      2026-01-31,17
 *     north,17         south,25       2,Bob      2026-02-01,25
 *     ambiguous        ambiguous      data       data
 */
import { type Candidates, commonTypes, isNumberType, narrowest, TypeEvidence, typesOfValue } from "./column-types.ts";
import { columnNames } from "./csv-file.ts";
import type { CsvLayout } from "./csv-layout.ts";
import { shown, UnclearError } from "./file-options.ts";

type Row = readonly (string | null)[];

/** The rows after the first that are searched for a counter. */
const COUNTED_ROWS = 3;
const NUMBER_LIKE = /^\s*[+-]?[\d.]+\s*$/;

export class CsvColumns {
  readonly #layout: CsvLayout;
  readonly #first: Row;
  readonly #header: boolean | undefined;
  readonly #types: readonly (TypeEvidence | undefined)[];
  readonly #next: Row[] = [];
  /** The columns in which the value of the first row occurs again. */
  readonly #repeated = new Set<number>();

  /** Only the columns that are `examined` get a type. Default: all. */
  constructor(layout: CsvLayout, first: Row, header: boolean | undefined, examined?: ReadonlySet<string>) {
    this.#layout = layout;
    this.#first = first;
    this.#header = header;
    this.#types = this.namesOf(header ?? true).map((name, i) =>
      examined?.has(name) === false ? undefined : new TypeEvidence(layout.styleOf(i)),
    );
  }

  namesOf(header: boolean): readonly string[] {
    return columnNames(header ? this.#first : this.#first.map(() => null));
  }

  hasValue(column: number): boolean {
    return this.#types[column]?.candidates !== undefined;
  }

  isScientific(column: number): boolean {
    return this.#types[column]?.isScientific === true;
  }

  /** For each row after the first. */
  add(row: Row): void {
    if (this.#next.length < COUNTED_ROWS) this.#next.push(row);
    for (let i = 0; i < this.#types.length; i++) {
      const text = row[i] ?? null;
      if (text === null) continue;
      this.#types[i]?.add(text);
      if (text === this.#first[i]) this.#repeated.add(i);
    }
  }

  /** Call once. Throws UnclearError. */
  result(): {
    readonly header: boolean;
    readonly names: readonly string[];
    readonly candidates: readonly Candidates[];
  } {
    const header = this.#header ?? this.#hasHeader();
    if (!header) this.add(this.#first);
    return { header, names: this.namesOf(header), candidates: this.#types.map((types) => types?.candidates) };
  }

  #hasHeader(): boolean {
    const known = this.#types.map((types) => types?.candidates);
    // The type of each column without the first row, unless it has only NULLs, and its type with that row.
    const below = known.map((candidates) => candidates && narrowest(candidates));
    const all = this.#first.map((text, i) =>
      narrowest(text === null ? known[i] : commonTypes(known[i], typesOfValue(text, this.#layout.styleOf(i)))),
    );
    if (all.every((type, i) => type === "text" && (below[i] ?? "text") === "text")) return true;
    const hasColumn = (test: (text: string, i: number) => boolean): boolean =>
      this.#first.some((text, i) => text !== null && test(text, i));
    const hasName = hasColumn(
      (text, i) => all[i] === "text" && (below[i] ?? "text") !== "text" && !NUMBER_LIKE.test(text),
    );
    const hasValue = hasColumn((_, i) => this.#isValue(i, below[i], all[i] ?? "text"));
    if (hasName && !hasValue) return true;
    if (!hasName && (hasValue || hasColumn((_, i) => all[i] === "text" && this.#repeated.has(i)))) return false;
    throw new UnclearError(
      `cannot tell whether the first row, ${shown(this.#first.slice(0, 30).join(this.#layout.delimiter))}, is a header`,
      (spell) => `Pass ${spell("header", true)} if it names the columns, and ${spell("header", false)} if it is data`,
      this.#layout.line,
    );
  }

  /** A time above times, `true` or `false` above booleans, or the start of a counter. */
  #isValue(column: number, below: string | undefined, type: string): boolean {
    const text = this.#first[column] ?? "";
    if (below === undefined || type === "text") return false;
    if (!isNumberType(type)) return type !== "bool" || text.length > 1;
    // pandas names its columns 0, 1, 2.
    if (type !== "int8" || (this.#first.length > 1 && this.#first.every((name, i) => name === String(i)))) return false;
    return this.#next.every(
      (row, i) => /^\s*-?\d+\s*$/.test(text) && row[column]?.trim() === String(BigInt(text) + BigInt(i + 1)),
    );
  }
}
