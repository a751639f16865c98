/** Previews or imports a CSV file from the browser, as `althing sql import` does. */

import { setImmediate as nextIteration } from "node:timers/promises";
import type { sqlPageRoutes } from "../../api/console.ts";
import type { ImportOutcome } from "../../api/console-pages.ts";
import { csvOptionLabels } from "../../api/csv-option-labels.ts";
import { messageOf } from "../../base/errors.ts";
import type { Spelling } from "../../formats/text/file-options.ts";
import { datePattern } from "../../formats/text/value-styles.ts";
import { importFile, type ImportRequest, type ImportSession, previewCsv } from "../../sql/buckets/import-file.ts";
import { fileError } from "../../sql/buckets/sql-buckets.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { CallOf } from "../api/route.ts";
import { failureOf, sampleText, textRows } from "./sql-results.ts";
import { type OpenedSession, type OpenSession, startStatement } from "./sql-sessions.ts";

const PREVIEW_ROWS = 20;
/** Other requests are served between two chunks. */
const CHUNK_BYTES = 32 * 1024;

export async function importCsv(
  open: OpenSession,
  { schema, table, fileName, base64, options, isPreview }: CallOf<typeof sqlPageRoutes.import>["input"],
): Promise<ImportOutcome> {
  try {
    if (options.dateFormat !== undefined && datePattern(options.dateFormat) === undefined)
      throw new SqlError("22023", "the date format must have %d, %m or %b, and %Y or %y, as in %d/%m/%Y");
    const bytes = decoded(base64);
    await using opened = await open(); // file-import/all-or-nothing
    const request: ImportRequest = {
      ...{ ...options, path: fileName, format: "csv", spell },
      table: schema === undefined ? [table] : [schema, table],
      async *contents() {
        for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
          await nextIteration();
          opened.check();
          yield bytes.subarray(at, at + CHUNK_BYTES);
        }
      },
    };
    const session = importSession(opened);
    if (!isPreview) return { rowCount: (await importFile(session, request)).rows, failure: null };
    const sample = await previewCsv(session, request, PREVIEW_ROWS);
    return { sample: { ...sample, rows: sample.rows.map((row) => row.map(sampleText)) }, failure: null };
  } catch (error) {
    return { failure: failureOf(fileError(error)) };
  }
}

function decoded(base64: string): Uint8Array {
  try {
    return Uint8Array.fromBase64(base64);
  } catch {
    throw new SqlError("22023", "the contents of the file are not base64");
  }
}

const spell: Spelling = (option, value) => {
  const shown = typeof value === "boolean" ? (value ? "yes" : "no") : value === "\t" ? "\\t" : value;
  return `“${option === "array" ? option : csvOptionLabels[option]}: ${shown}”`;
};

function importSession({ session, check }: OpenedSession): ImportSession {
  return {
    async query(text, parameters) {
      check();
      const result = await startStatement(session, text, parameters);
      const batches = result.type === "rows" ? await Array.fromAsync(textRows(result, session)) : [];
      await session.sync();
      return batches.flat();
    },
    async copy(text, read) {
      let tag = "";
      for await (const result of session.query(text)) {
        if (result.type !== "copy-in") continue;
        const next = (): Promise<Uint8Array | undefined> =>
          read().catch((error: unknown) => result.fail(messageOf(error)));
        for (let bytes = await next(); bytes !== undefined; bytes = await next()) await result.write(bytes);
        tag = await result.finish();
      }
      return tag;
    },
  };
}
