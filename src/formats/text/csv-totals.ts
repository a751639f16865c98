/**
 * Recognizes the rows of a CSV file that add up other rows. A word alone does not decide, except in the first column:
 *
 *     Total,30      ,Total,30     A,10          A,10          Colgate,2            ,Total,Paris,30
 *                                 A Total,10    B,20          Colgate Total,3
 *                                               ,30
 *     total         total         total         total         data                 data
 */
import { PLACEHOLDER } from "./column-types.ts";
import { type CsvLayout, isBlank } from "./csv-layout.ts";
import { shown, UnclearError } from "./file-options.ts";
import { CURRENCY, type ValueStyle } from "./value-styles.ts";

type Row = readonly (string | null)[];

/** With a capital, as in a spreadsheet. */
const TOTAL =
  /^(?=[A-Z])(?:(?:[Gg]rand |[Ss]ub-?)?(?:[Tt]otals?|TOTALS?)|GRAND TOTAL|Sum(?:me)?|SUM|Gesamt(?:summe)?):? *$/;
/** These are also ordinary words, or German for a subtotal. */
const RESULT = /^(?:Ergebnis|(?:Gesamt|Teil|Zwischen)ergebnis|(?:End|Zwischen)summe):? *$/;
/** Excel's labels for the subtotal of a group, and for the row that ends a table with subtotals. */
const SUBTOTAL = /^(.+) (?:Total|Ergebnis|Summe)$/;
const GRAND_TOTAL = /^(?:Grand Total|Gesamtergebnis)$/;
const UNIT = new RegExp(`^(?:${CURRENCY})$`, "u");

/** E, G, S, T or Z */
export const beginsLabel = (code: number): boolean =>
  code > 68 && code < 91 && (code === 69 || code === 71 || code === 83 || code === 84 || code === 90);
const isLabel = (text: string): boolean =>
  text.length < 20 && text !== "" && beginsLabel(text.charCodeAt(0)) && (TOTAL.test(text) || RESULT.test(text));
/** Whether a row with this first field can be a total, unless `needsAllRows`. */
export const mayBeginTotal = (first: string | null): boolean => isLabel(first ?? "") || isBlank(first);
const textAt = (row: Row | undefined, column: number): string => row?.[column]?.trim() ?? "";
const isSame = (a: Row, b: Row): boolean => a.every((_, i) => textAt(a, i) === textAt(b, i));
/** In 1, 2, 3, the last number is no sum. */
const withoutCounter = (row: Row, previous: Row | undefined): Row =>
  row.map((text, i) => (text === "3" && textAt(previous, i) === "2" ? "" : text));

export const unclearTotal = (fields: Row, line?: number, isSkippable = true): UnclearError =>
  new UnclearError(
    `the row ${shown(fields.filter((field) => !isBlank(field)).join(" "))} can be data or the total of other rows`,
    (spell) =>
      `${isSkippable ? `Pass ${spell("skipTotals", true)} to skip such rows, or` : "Remove the row, or pass"} ` +
      `${spell("skipTotals", false)} if it is data`,
    line,
  );

export class Totals {
  /** Whether `isTotal` must see each row. Otherwise only those that begin with a blank or as a label does. */
  readonly needsAllRows: boolean;
  readonly #layout: CsvLayout;
  readonly #styles: ValueStyle[] = [];
  /** Labels that recur in the first rows, and add nothing up. */
  readonly #categories = new Set<string>();
  /** Those of the first rows that have a label after other values, and add up all rows above. */
  readonly #proven: readonly Row[];
  readonly #hasSubtotals: boolean;
  /** For subtotals: the last text of each column. */
  readonly #groups: string[] = [];
  #lastRow: { readonly ifTotal: Row | undefined } | undefined;
  #ceilings: readonly number[] | undefined;

  /** `isSkipped`: the user has said that the file has totals. */
  constructor(layout: CsvLayout, isSkipped: boolean) {
    this.#layout = layout;
    const rows = layout.rows.slice(1);
    const marked = rows.flatMap((row, at) => {
      const column = row.findIndex((text) => isLabel(text.trim()) || SUBTOTAL.test(text));
      return column === -1 ? [] : { at, row, column, label: textAt(row, column) };
    });
    const data = (end: number): readonly Row[] =>
      rows.slice(0, end).filter((row) => !marked.some((it) => it.row === row));
    for (const [label, all] of Map.groupBy(marked, (it) => it.label)) {
      const addsUp = all.every(({ at, row }, i) => this.#isSum(row, data(at).slice(data(all[i - 1]?.at ?? 0).length)));
      if (all.length > 1 && !addsUp && !isSkipped && !/^(?:Sub|Teil|Zwischen)/.test(label)) this.#categories.add(label);
    }
    this.#proven = marked
      .filter(({ label, column, at }) => column > 0 && isLabel(label) && !this.#categories.has(label) && at > 1)
      .flatMap(({ at, row }) => (this.#isSum(withoutCounter(row, rows[at - 1]), data(at)) ? [row] : []));
    const suffixed = marked.filter(({ label }) => !isLabel(label));
    const isProven =
      marked.some(({ label }) => GRAND_TOTAL.test(label)) ||
      suffixed.some(({ at, row, column, label }) => {
        const [above, group] = [data(at), SUBTOTAL.exec(label)?.[1]];
        const other = above.findLastIndex((one) => ![group, ""].includes(textAt(one, column)));
        const from = above.findIndex((one, i) => i > other && textAt(one, column) === group);
        return from !== -1 && this.#isSum(row, above.slice(from));
      });
    this.#hasSubtotals = suffixed.length > 0 ? isProven : isSkipped;
    this.needsAllRows =
      this.#hasSubtotals || isSkipped || this.#proven.length > 0 || (rows.length > 2 && this.#isBareTotal(rows));
  }

  /** For the rows below the header, in order. */
  isTotal(row: Row): boolean {
    if (!this.needsAllRows && !mayBeginTotal(row[0] ?? null)) return false;
    const column = row.findIndex((text, i) => text !== null && this.#isLabelled(text, i));
    if (column !== -1) {
      if (this.#proven.some((one) => isSame(row, one))) return true;
      if (column === 0 && TOTAL.test(textAt(row, 0))) return true;
      if ((column === 0 || isBlank(row[0] ?? null)) && this.#hasOnlyNumbers(row, column)) return true;
      if (!isLabel(textAt(row, column)) && this.#hasOnlyNumbers(row, column)) return true;
    }
    if (this.#hasSubtotals) for (const [i, text] of row.entries()) if (!isBlank(text)) this.#groups[i] = textAt(row, i);
    if (!this.#layout.isWhole || !row.some(isBlank)) return false;
    const { ifTotal } = (this.#lastRow ??= this.#findLastRow());
    return ifTotal !== undefined && isSame(row, ifTotal);
  }

  /** In a file that is longer than its head: whether it has no text, and a number beyond the sum of the head. */
  mayBeLastTotal(row: Row): boolean {
    if (this.#layout.isWhole || !isBlank(row[0] ?? null)) return false;
    this.#ceilings ??= this.#findCeilings();
    const exceeds = this.#ceilings.some((ceiling, i) => ceiling > 0 && Math.abs(this.#number(row, i)) >= ceiling);
    return exceeds && this.#hasOnlyNumbers(row, -1);
  }

  #isLabelled(text: string, column: number): boolean {
    if (isLabel(text)) return !this.#categories.has(text);
    const group = this.#hasSubtotals ? SUBTOTAL.exec(text)?.[1] : undefined;
    // A split may begin after the rows of the group.
    return group !== undefined && (this.#groups[column] ?? group) === group;
  }

  #findLastRow(): { readonly ifTotal: Row | undefined } {
    const rows = this.#layout.headRows().slice(1);
    const last = rows.at(-1) ?? [];
    const recurs = rows.some((row) => row !== last && isSame(last, row));
    return { ifTotal: !recurs && this.#isBareTotal(rows) ? last : undefined };
  }

  #findCeilings(): readonly number[] {
    const rows = this.#layout.headRows().slice(1);
    if (rows.some((row) => isBlank(row[0] ?? null))) return [];
    return (rows[0] ?? []).map((_, i) => rows.reduce((sum, row) => sum + Math.abs(this.#amount(row, i)), 0));
  }

  /** Whether the last row has only numbers, lacks what names each other row, and adds those up. */
  #isBareTotal(rows: readonly Row[]): boolean {
    const last = rows.at(-1) ?? [];
    if (!last.some(isBlank) || !this.#hasOnlyNumbers(last, -1)) return false;
    const above = rows
      .slice(0, -1)
      .filter((row) => !row.some((_, i) => isLabel(textAt(row, i)) && this.#hasOnlyNumbers(row, i)));
    const isName = (row: Row, i: number): boolean =>
      textAt(row, i) !== "" && (i === 0 || Number.isNaN(this.#number(row, i)));
    const lacksName = last.some((text, i) => isBlank(text) && above.every((row) => isName(row, i)));
    return above.length > 1 && lacksName && this.#isSum(withoutCounter(last, above.at(-1)), above);
  }

  /** Whether a number of the row is the sum of its column. Each decimal may have been rounded. */
  #isSum(row: Row, above: readonly Row[]): boolean {
    return row.some((_, i) => {
      const text = this.#text(row, i) ?? "0";
      const places = text.split(".")[1]?.length ?? 0;
      const sum = above.reduce((all, one) => all + this.#amount(one, i), 0);
      const tolerance = places < 2 ? 1e-6 : (10 ** -places * (above.length + 1)) / 2;
      return Number(text) !== 0 && Math.abs(sum - Number(text)) < tolerance;
    });
  }

  /** Apart from the column of the label, and from units. */
  #hasOnlyNumbers(row: Row, label: number): boolean {
    let count = 0;
    for (let i = 0; i < row.length; i++) {
      const text = textAt(row, i);
      if (i === label || text === "" || PLACEHOLDER.test(text) || UNIT.test(text)) continue;
      if (this.#text(row, i) === undefined && !text.endsWith("%")) return false;
      count++;
    }
    return count > 0;
  }

  #number(row: Row, column: number): number {
    return Number(this.#text(row, column));
  }

  #amount(row: Row, column: number): number {
    const number = this.#number(row, column);
    return Number.isNaN(number) ? 0 : number;
  }

  /** Undefined: it is no number. */
  #text(row: Row, column: number): string | undefined {
    try {
      return (this.#styles[column] ??= this.#layout.styleOf(column)).number(textAt(row, column));
    } catch (error) {
      if (error instanceof UnclearError) return "NaN"; // the conversion of the column reports it
      throw error;
    }
  }
}
