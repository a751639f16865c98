/** Saves the rows of a query as a file. A file is saved only if it has all of them. */

import type { ExportEvent, SqlTable } from "../../src/api/console-pages.ts";
import { fetchBody } from "./fetch-body.ts";
import { API } from "./request.ts";
import { type ExportFormat, type RowWriter, rowWriter } from "./row-formats.ts";

/** Rows that the page has, or a query that the node runs in a read-only transaction. */
export type RowSource = Pick<SqlTable, "columns" | "rows"> | { readonly database: string; readonly text: string };

const types: Readonly<Record<ExportFormat, string>> = { csv: "text/csv", json: "application/json" };

interface ExportOptions {
  /** Without its suffix. */
  readonly name: string;
  readonly format: ExportFormat;
  readonly signal: AbortSignal;
  readonly onProgress: (rowCount: number) => void;
}

export async function exportRows(
  source: RowSource,
  { name, format, signal, onProgress }: ExportOptions,
): Promise<{ readonly rowCount: number; readonly guardedCount: number }> {
  const parts: Blob[] = []; // the browser can move these to its disk
  let writer: RowWriter = rowWriter(format, []);
  let rowCount = 0;
  for await (const event of eventsOf(source, signal)) {
    if (event.type === "columns") writer = rowWriter(format, event.columns);
    else if (event.type === "rows") {
      parts.push(new Blob([writer.rows(event.rows)]));
      onProgress((rowCount += event.rows.length));
    } else if (event.failure !== null) throw new Error(event.failure.message);
    else {
      const href = URL.createObjectURL(new Blob([writer.head, ...parts, writer.tail], { type: types[format] }));
      Object.assign(document.createElement("a"), { href, download: `${name}.${format}` }).click();
      setTimeout(() => URL.revokeObjectURL(href), 60_000);
      return { rowCount, guardedCount: writer.guardedCount };
    }
  }
  throw new Error("the node stopped before the last row");
}

async function* eventsOf(source: RowSource, signal: AbortSignal): AsyncGenerator<ExportEvent> {
  if ("rows" in source) {
    const { columns, rows } = source;
    return yield* [
      { type: "columns", columns },
      { type: "rows", rows },
      { type: "end", failure: null },
    ] as const;
  }
  const init = { method: "POST", body: JSON.stringify(source), signal };
  const reader = (await fetchBody(`${API}console/sql/export`, init)).body
    ?.pipeThrough(new TextDecoderStream())
    .getReader();
  let line = "";
  for (let next = await reader?.read(); next?.done === false; next = await reader?.read()) {
    const lines = next.value.split("\n");
    lines[0] = line + lines[0];
    line = lines.pop() ?? "";
    // The event `failure` has no `type`. The node sends it for a bug.
    for (const one of lines) if (one.startsWith('data: {"type"')) yield JSON.parse(one.slice(6)) as ExportEvent;
  }
}
