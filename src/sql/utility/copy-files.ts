/**
 * Writes the rows of COPY to a file in a bucket, and chooses the format of a file.
 *
 * bucket-sql/whole-file. The file appears when its last row is written. After an error or a cancel request, a file that
 *     existed before is unchanged, and otherwise there is none.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { compressionOf } from "../../formats/compression.ts";
import { type ParquetWriterOptions, parquetCodecs } from "../../formats/parquet/parquet.ts";
import { parquetColumn } from "../buckets/parquet-values.ts";
import { located } from "../buckets/record-pump.ts";
import {
  type BucketFile,
  type FileContext,
  type FileFormat,
  fileError,
  pathOf,
  urlOf,
} from "../buckets/sql-buckets.ts";
import type { LongLine } from "../contract/sql-session.ts";
import type { QueryRows } from "../query/query-plan.ts";
import { bytesOf } from "../query/run/runtime.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { ResultColumn } from "../values/sql-row.ts";
import { PendingInput } from "./pending-input.ts";

/** Compressed in one step. */
const CHUNK_CHARACTERS = 128 * 1024;
/** A row group is encoded in one step, so it is much smaller than those of jobs. */
const ROW_GROUP_BYTES = 1024 * 1024;
const PARQUET_ROW_BYTES_MAX = 8 * 1024 * 1024;
/** The estimated memory for the description of one column in one row group, until the footer is written. */
const CHUNK_BYTES = 1024;

/** By the name of the file, as in DuckDB. Undefined: PostgreSQL's text format. */
export function formatOfName(url: string): FileFormat | undefined {
  const [, suffix] = /\.(csv|json|jsonl|ndjson|parquet)(?:\.(?:gz|zst|bz2))?$/i.exec(url) ?? [];
  const name = suffix?.toLowerCase();
  return name === undefined || name === "csv" || name === "parquet" ? name : "json";
}

/** For a directory or a pattern that implies no format. As text, each line of a CSV file would become one value. */
export function checkText(files: readonly BucketFile[]): void {
  for (const file of files) {
    const format = formatOfName(file.path);
    if (format !== undefined)
      throw new SqlError("22023", `COPY needs a format to read "${urlOf(file)}"`, {
        hint: `Add (FORMAT ${format === "csv" ? "csv, HEADER" : format}), or use a pattern with the files' suffix.`,
      });
  }
}

/** Before the query runs. */
export function checkTarget(url: string, isParquet: boolean): void {
  if (/\*|\/$/.test(pathOf(url)))
    throw new SqlError("22023", `COPY cannot write to "${url}"`, { hint: "Name one file, without a pattern." });
  if (compressionOf(url) === "bzip2") throw notSupported("writing bzip2", { hint: "Use .gz or .zst." });
  if (isParquet && compressionOf(url) !== undefined)
    throw new SqlError("22023", "a Parquet file cannot be compressed as a whole", {
      hint: "Use the option COMPRESSION.",
    });
}

/** bucket-sql/whole-file */
export async function writeFile(
  { buckets, pause }: FileContext,
  url: string,
  chunks: AsyncIterable<Uint8Array>,
): Promise<void> {
  const found = compressionOf(url);
  const codec = found === "bzip2" ? undefined : found; // `checkTarget` rejects it
  async function* packed(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const chunk of chunks) {
      // Both formats allow several members in one file.
      yield codec === undefined ? chunk : buckets.compression.pack(codec, chunk);
      await pause();
    }
  }
  await buckets.write(pathOf(url), packed()).catch((error: unknown) => {
    throw fileError(error);
  });
}

/** Yields at least one chunk. */
export async function* textChunks(
  { environment, pause }: FileContext,
  next: () => Promise<readonly (string | LongLine)[] | undefined>,
  encode: (text: string) => Uint8Array = utf8,
): AsyncGenerator<Uint8Array, void, undefined> {
  let text = "";
  for (let lines = await next(); lines !== undefined; lines = await next()) {
    for (const line of lines) {
      for (const piece of typeof line === "string" ? [line] : line(environment)) {
        if (piece === "") await pause();
        for (text += piece; text.length >= CHUNK_CHARACTERS;) {
          const end = CHUNK_CHARACTERS - Number(/[\ud800-\udbff]/.test(text.charAt(CHUNK_CHARACTERS - 1)));
          yield encode(text.slice(0, end));
          text = text.slice(end);
        }
      }
    }
    if (environment.budget.isDue) await pause();
  }
  yield encode(text);
}

export function parquetCodecOf(name: string | undefined): ParquetWriterOptions["codec"] {
  const codec = parquetCodecs.find((one) => one === (name ?? "snappy").toLowerCase().replace("uncompressed", "none"));
  if (codec !== undefined) return codec;
  throw new SqlError("22023", `COPY compression "${name}" not recognized`, {
    hint: `Use ${parquetCodecs.join(", ")}.`,
  });
}

/** `written.rows` counts the rows. */
export async function* parquetChunks(
  { buckets, environment, pause }: FileContext,
  { columns, rows }: { readonly columns: readonly ResultColumn[]; readonly rows: QueryRows },
  {
    url,
    codec = "snappy",
    written,
  }: { readonly url: string; readonly codec: ParquetWriterOptions["codec"]; readonly written: { rows: number } },
): AsyncGenerator<Uint8Array, void, undefined> {
  const { parquetWriter } = await import("../../formats/parquet/parquet-writer.ts");
  const { budget } = environment;
  const targets = columns.map(({ name, type, typmod }) => ({ name, ...parquetColumn(type, typmod, environment) }));
  const chunks: Uint8Array[] = [];
  const { compression } = buckets;
  const write = (bytes: Uint8Array): void => void chunks.push(bytes);
  const writer = parquetWriter({ columns: targets, compression, codec, rowGroupBytes: ROW_GROUP_BYTES, write });
  const memory = new PendingInput(budget);
  try {
    memory.charge(4 * ROW_GROUP_BYTES);
    for (let batch = await rows.next(); batch !== undefined; batch = await rows.next()) {
      for (const row of batch) {
        written.rows++;
        try {
          const bytes = bytesOf(row);
          if (bytes > PARQUET_ROW_BYTES_MAX)
            throw new SqlError("54000", `a row for Parquet is larger than ${PARQUET_ROW_BYTES_MAX} bytes`, {
              hint: "Write CSV.",
            });
          budget.spend(20 * bytes);
          writer.add(targets.map(({ convert }, i) => ((row[i] ?? null) === null ? null : convert(row[i] ?? null))));
        } catch (error) {
          throw located(fileError(error), `${url}, row ${written.rows}`);
        }
        if (chunks.length > 0) {
          memory.charge(memory.bytes + columns.length * CHUNK_BYTES);
          yield concatBytes(chunks.splice(0));
        } else if (budget.isDue) await pause();
      }
    }
    writer.finish();
    yield concatBytes(chunks);
  } finally {
    memory.charge(0);
  }
}
