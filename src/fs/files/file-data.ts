/**
 * The data types that applications can write to a file, and how the data is split into parts.
 * Source  Fetch Standard, section 2.2.5 (`BodyInit`): text, bytes, a Blob, a stream.
 */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";

/** A `Blob`, such as `fs.openAsBlob` returns. */
export interface BlobLike {
  readonly size: number;
  stream(): AsyncIterable<Uint8Array>;
}

/** A string is written as UTF-8. Web streams and Node.js streams are async iterables. */
export type FileData = string | Uint8Array | ArrayBuffer | BlobLike | AsyncIterable<Uint8Array | string>;

export interface DataPart {
  readonly bytes: Uint8Array;
  readonly isLast: boolean;
}

/**
 * Splits the data into parts; `sizeOf` returns the size of the next one. Only the last part is smaller, and there is at
 * least one. Buffers one part and the source's last chunk. Throws at once if the data cannot be read.
 */
export function partsOf(data: FileData, sizeOf: (index: number) => number): AsyncGenerator<DataPart, void, undefined> {
  const buffer = bufferOf(data);
  return buffer === undefined ? partsOfStream(streamOf(data), sizeOf) : partsOfBuffer(buffer, sizeOf);
}

async function* partsOfBuffer(
  buffer: Uint8Array,
  sizeOf: (index: number) => number,
): AsyncGenerator<DataPart, void, undefined> {
  for (let at = 0, i = 0; ; i++) {
    const end = at + sizeOf(i);
    const isLast = end >= buffer.length;
    yield { bytes: buffer.subarray(at, end), isLast };
    if (isLast) return;
    at = end;
  }
}

async function* partsOfStream(
  stream: AsyncIterable<Uint8Array | string>,
  sizeOf: (index: number) => number,
): AsyncGenerator<DataPart, void, undefined> {
  let chunks: Uint8Array[] = [];
  let length = 0;
  let index = 0;
  for await (let rest of bytesOf(stream)) {
    // A full part is yielded only when more data arrives, because only then is it known not to be the last.
    for (let size = sizeOf(index); length + rest.length > size; size = sizeOf(index)) {
      const taken = size - length;
      yield { bytes: concatBytes([...chunks, rest.subarray(0, taken)]), isLast: false };
      rest = rest.subarray(taken);
      chunks = [];
      length = 0;
      index++;
    }
    chunks.push(new Uint8Array(rest)); // a copy, because the source may fill the same buffer again
    length += rest.length;
  }
  yield { bytes: concatBytes(chunks), isLast: true };
}

/** A string may end in the middle of a character, for example if it is a slice of a longer one. */
async function* bytesOf(stream: AsyncIterable<Uint8Array | string>): AsyncGenerator<Uint8Array, void, undefined> {
  let highSurrogate = "";
  for await (const chunk of stream) {
    if (typeof chunk === "string") {
      const text = highSurrogate + chunk;
      highSurrogate = /[\ud800-\udbff]/.test(text.slice(-1)) ? text.slice(-1) : "";
      yield utf8(text.slice(0, text.length - highSurrogate.length));
      continue;
    }
    if (highSurrogate !== "") yield utf8(highSurrogate);
    highSurrogate = "";
    yield checked(chunk);
  }
  if (highSurrogate !== "") yield utf8(highSurrogate);
}

/** Undefined: it is a stream. */
export function bufferOf(data: FileData): Uint8Array | undefined {
  if (typeof data === "string") return utf8(data);
  if (data instanceof Uint8Array) return data;
  return data instanceof ArrayBuffer ? new Uint8Array(data) : undefined;
}

function streamOf(data: unknown): AsyncIterable<Uint8Array | string> {
  if (typeof data === "object" && data !== null) {
    // `checked` validates each chunk
    if (Symbol.asyncIterator in data) return unread(data) as AsyncIterable<Uint8Array | string>;
    if ("stream" in data && typeof data.stream === "function") return (data as BlobLike).stream();
  }
  throw invalidData(data === null ? "null" : typeof data);
}

const readStreams = new WeakSet<object>();

/** A stream that was read before would look empty or short, as in the second attempt of a transaction. */
function unread(stream: object): object {
  if (readStreams.has(stream) || ("readableEnded" in stream && stream.readableEnded === true)) {
    const next = "nothing was written; open a new stream for each attempt";
    throw new AlthingError("REQUEST_INVALID", `Cannot write the file: its stream has already been read; ${next}`);
  }
  // Other async iterables may start again.
  if ("next" in stream || "pipe" in stream || "getReader" in stream) readStreams.add(stream);
  return stream;
}

function checked(chunk: unknown): Uint8Array {
  if (chunk instanceof Uint8Array) return chunk;
  throw invalidData(`a stream of ${typeof chunk}s`);
}

const invalidData = (actual: string): AlthingError =>
  new AlthingError(
    "REQUEST_INVALID",
    `Cannot write the file: its data must be text, bytes, a Blob or a stream of them, not ${actual}`,
  );
