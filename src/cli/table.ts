/**
 * Tables in plain text. On a terminal a table is fitted to the width: columns marked `shrink` are cut, the widest
 * first, and a cut cell ends in an ellipsis. In a pipe nothing is ever cut. Control characters in cells are escaped.
 */
import type { Style } from "./style.ts";
import { printable, textWidth, truncateText } from "./text-width.ts";

/** A plain title is a column that is aligned to the left, and never cut. */
export type Column = string | ColumnFormat;

interface ColumnFormat {
  readonly title: string;
  readonly align?: "left" | "right";
  /** May be cut on a narrow terminal. */
  readonly shrink?: boolean;
}

export const right = (title: string): Column => ({ title, align: "right" });

export const shrink = (title: string): Column => ({ title, shrink: true });

const formatOf = (column: Column): ColumnFormat => (typeof column === "string" ? { title: column } : column);

export type Cell = string | { readonly text: string; readonly paint: (text: string) => string };

const GAP = 2;
const SHRUNK_MIN = 6;

/** The lines have no line break at their end. Every row must have as many cells as there are columns. */
export function renderTable(
  given: readonly Column[],
  rows: readonly (readonly Cell[])[],
  style: Pick<Style, "width" | "strong">,
): readonly string[] {
  const columns = given.map(formatOf);
  const natural = naturalWidths(columns, rows);
  const widths = style.width === undefined ? natural : fit(columns, natural, style.width);
  const header = columns.map((column): Cell => ({ text: column.title, paint: style.strong }));
  return [header, ...rows].map((row) => renderRow(columns, row, widths, style.width));
}

/** Whether `renderTable` would show every column, and cut only those marked `shrink`. */
export function fitsWidth(given: readonly Column[], rows: readonly (readonly Cell[])[], lineWidth: number): boolean {
  const columns = given.map(formatOf);
  const widths = fit(columns, naturalWidths(columns, rows), lineWidth);
  return widths.reduce((sum, width) => sum + width + GAP, -GAP) <= lineWidth;
}

const naturalWidths = (columns: readonly ColumnFormat[], rows: readonly (readonly Cell[])[]): readonly number[] =>
  columns.map((column, i) =>
    rows.reduce((widest, row) => Math.max(widest, textWidth(plain(row[i] ?? ""))), textWidth(column.title)),
  );

function renderRow(
  columns: readonly ColumnFormat[],
  row: readonly Cell[],
  widths: readonly number[],
  lineWidth: number | undefined,
): string {
  let line = "";
  let used = 0;
  for (const [i, column] of columns.entries()) {
    const cell = row[i] ?? "";
    const gap = i === 0 ? 0 : GAP;
    const available = lineWidth === undefined ? Number.POSITIVE_INFINITY : lineWidth - used - gap;
    if (available <= 0) break; // the table is still too wide: whole columns are dropped, from the right
    const width = Math.min(widths[i] ?? 0, available);
    const text = truncateText(plain(cell), width);
    const padding = " ".repeat(width - textWidth(text));
    const painted = typeof cell === "string" ? text : cell.paint(text);
    const last = i === columns.length - 1;
    line += " ".repeat(gap) + (column.align === "right" ? padding + painted : last ? painted : painted + padding);
    used += gap + width;
  }
  return line.trimEnd();
}

/** Shortens the widest `shrink` column, cell by cell, until the line fits or nothing can be shortened. */
function fit(columns: readonly ColumnFormat[], natural: readonly number[], lineWidth: number): readonly number[] {
  const widths = [...natural];
  let excess = widths.reduce((sum, width) => sum + width, 0) + GAP * (columns.length - 1) - lineWidth;
  while (excess > 0) {
    let widest = -1;
    for (const [i, column] of columns.entries()) {
      const width = widths[i] ?? 0;
      if (column.shrink === true && width > SHRUNK_MIN && width > (widths[widest] ?? 0)) widest = i;
    }
    if (widest === -1) break;
    // No column can stay wider than the line, so that excess is cut in one step.
    const cut = Math.max(1, Math.min(excess, (widths[widest] ?? 0) - lineWidth));
    widths[widest] = (widths[widest] ?? 0) - cut;
    excess -= cut;
  }
  return widths;
}

function plain(cell: Cell): string {
  return printable(typeof cell === "string" ? cell : cell.text);
}
