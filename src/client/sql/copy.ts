/**
 * `sql.copyFrom()` and `sql.copyTo()`: the data of COPY as a stream with backpressure.
 *
 * sql-copy/all-or-nothing. If the source of COPY FROM fails, the statement fails too, and loads no row.
 */
import { utf8 } from "../../base/bytes.ts";
import { endedByReturn } from "../../base/ended-by-return.ts";
import { AlthingError } from "../../base/errors.ts";
import type { CopySource } from "../../database/sql-api.ts";
import { tokensOf } from "../../database/transaction-control.ts";
import { ChunkPipe } from "./chunk-pipe.ts";
import { COPY_CHUNK_BYTES, type CopyData, type SqlResponse } from "./sql-service.ts";

/** Runs the statement. `stop` cancels it, as the caller's own signal does. */
type Run = (copy: CopyData, stop?: AbortSignal) => Promise<SqlResponse>;

/** The grammar accepts STDIN and STDOUT in both directions. */
const TO_CLIENT = /^ ?COPY\b.* TO STD(?:OUT|IN)\b/;
const FROM_CLIENT = /^ ?COPY\b.* FROM STD(?:OUT|IN)\b/;

const statementsOf = (script: string): readonly string[] =>
  [...tokensOf(script)]
    .join(" ")
    .split(";")
    .filter((words) => words.trim() !== "");

/** Checked before a script is sent: the node would commit `COPY (DELETE … RETURNING *)`, and its rows would be lost. */
export const copiesOut = (script: string): boolean =>
  /\bstd(?:out|in)\b/i.test(script) && statementsOf(script).some((words) => TO_CLIENT.test(words));

function checkStatement(text: string, form: "FROM STDIN" | "TO STDOUT"): void {
  const [words = "", ...others] = typeof text === "string" ? statementsOf(text) : [];
  const found = TO_CLIENT.test(words) ? "TO STDOUT" : FROM_CLIENT.test(words) ? "FROM STDIN" : undefined;
  if (found !== form || others.length > 0) throw invalid(`the text must be one statement COPY … ${form}`);
}

const invalid = (reason: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot copy: ${reason}`);

/** Returns the number of rows. Fails with the error of `source`, if it has one. */
export async function copyFrom(text: string, source: CopySource, run: Run): Promise<number> {
  checkStatement(text, "FROM STDIN");
  const chunks = chunksOf(source);
  let failure: { readonly error: unknown } | undefined;
  const read = async (): Promise<Uint8Array | undefined> => {
    try {
      return (await chunks.next()).value ?? undefined;
    } catch (error) {
      failure = { error };
      throw error; // sql-copy/all-or-nothing
    }
  };
  try {
    return Number(/\d+$/.exec((await run({ read })).tag)?.[0] ?? 0);
  } catch (error) {
    throw failure === undefined ? error : failure.error;
  } finally {
    chunks.return().catch(() => undefined); // not awaited: the source may be waiting for data
  }
}

/** Copies the pieces into chunks, because a source may reuse its buffer or yield single rows. */
async function* chunksOf(source: CopySource): AsyncGenerator<Uint8Array, void, undefined> {
  const isWhole = typeof source === "string" || ArrayBuffer.isView(source);
  if (!isWhole && !(Symbol.asyncIterator in Object(source) || Symbol.iterator in Object(source)))
    throw invalid("the data must be a string, bytes, or an iterable of them");
  let [chunk, length] = [new Uint8Array(COPY_CHUNK_BYTES), 0];
  for await (const piece of isWhole ? [source] : source) {
    if (typeof piece === "string" ? !piece.isWellFormed() : !ArrayBuffer.isView(piece))
      throw invalid("each piece of the data must be bytes, or a string without a lone surrogate");
    let bytes =
      typeof piece === "string" ? utf8(piece) : new Uint8Array(piece.buffer, piece.byteOffset, piece.byteLength);
    while (length + bytes.length >= COPY_CHUNK_BYTES) {
      chunk.set(bytes.subarray(0, COPY_CHUNK_BYTES - length), length);
      bytes = bytes.subarray(COPY_CHUNK_BYTES - length);
      yield chunk;
      [chunk, length] = [new Uint8Array(COPY_CHUNK_BYTES), 0];
    }
    chunk.set(bytes, length);
    length += bytes.length;
  }
  if (length > 0) yield chunk.subarray(0, length);
}

/**
 * The statement begins with the iteration. Leaving the loop cancels it. In a transaction, which a cancellation would
 * fail, the rest of the data is discarded instead.
 */
export function copyTo(text: string, isInTransaction: boolean, run: Run): AsyncGenerator<Uint8Array, void, undefined> {
  checkStatement(text, "TO STDOUT");
  return endedByReturn(async function* (returned) {
    const pipe = new ChunkPipe();
    returned.addEventListener("abort", pipe.end);
    const running = run({ write: pipe.write }, isInTransaction ? undefined : returned).then(pipe.end, pipe.fail);
    try {
      for (let chunk = await pipe.read(); chunk !== undefined; chunk = await pipe.read()) yield chunk;
    } finally {
      pipe.end();
      await running;
    }
  });
}
