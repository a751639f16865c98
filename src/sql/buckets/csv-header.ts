/**
 * Decides from a sample whether the first row of a CSV file is its header.
 *
 * bucket-sql/certain-header. A first row with a name above a column of numbers or times is a header, and so is that of
 *     a file with only text. It is data only if something in it cannot be a name. Otherwise the statement fails:
 *
 *     region,2024      north,17       1,Ada      2026-01-31,17
 *     north,17         south,25       2,Bob      2026-02-01,25
 *     ambiguous        ambiguous      data       data
 */
import { SqlError } from "../sql-error.ts";
import type { CsvRow } from "./csv-files.ts";

/** The rows after the first that are searched for a counter. */
const COUNTED_ROWS = 3;
const NUMBER_LIKE = /^\s*[+-]?[\d.]+\s*$/;
const isNumber = (type: string): boolean => type === "int8" || type === "float8" || type === "numeric";

export class HeaderEvidence {
  readonly #first: CsvRow;
  readonly #next: CsvRow[] = [];
  /** The columns in which the value of the first row occurs again. */
  readonly #repeated = new Set<number>();

  constructor(first: CsvRow) {
    this.#first = first;
  }

  add(row: CsvRow): void {
    if (this.#next.length < COUNTED_ROWS) this.#next.push(row);
    for (const [i, text] of this.#first.entries()) if (text !== null && row[i] === text) this.#repeated.add(i);
  }

  /**
   * `below`: the type of each column without the first row, or undefined if it has only NULLs. `all`: its type with
   * that row. Fails with 22023.
   */
  hasHeader(below: readonly (string | undefined)[], all: readonly string[], url: string): boolean {
    if (all.every((type, i) => type === "text" && (below[i] ?? "text") === "text")) return true;
    const hasColumn = (test: (text: string, i: number) => boolean): boolean =>
      this.#first.some((text, i) => text !== null && test(text, i));
    const hasName = hasColumn(
      (text, i) => all[i] === "text" && (below[i] ?? "text") !== "text" && !NUMBER_LIKE.test(text),
    );
    const hasValue = hasColumn((_, i) => this.#isValue(i, below[i], all[i] ?? "text"));
    if (hasName && !hasValue) return true;
    if (!hasName && (hasValue || hasColumn((_, i) => all[i] === "text" && this.#repeated.has(i)))) return false;
    const start = this.#first.slice(0, 10).join(", ").slice(0, 200);
    throw new SqlError("22023", `cannot tell whether the first row of ${url} is a header`, {
      detail: `The row begins with: ${start}`,
      hint: "Pass header => true if it names the columns, and header => false if it is data.",
    });
  }

  /** A time above times, `true` or `false` above booleans, or the start of a counter. */
  #isValue(column: number, below: string | undefined, type: string): boolean {
    const text = this.#first[column] ?? "";
    if (below === undefined || type === "text") return false;
    if (!isNumber(type)) return type !== "bool" || text.length > 1;
    // pandas names its columns 0, 1, 2.
    if (type !== "int8" || (this.#first.length > 1 && this.#first.every((name, i) => name === String(i)))) return false;
    return this.#next.every((row, i) => row[column] === String(BigInt(text) + BigInt(i + 1)));
  }
}
