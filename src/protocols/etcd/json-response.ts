/**
 * Converts a large response to JSON in slices. The result equals `JSON.stringify(toJson(message, …))`, but the message
 * is never decoded as a whole: nested messages are located by their lengths and converted one at a time.
 */
import { concatBytes } from "../../base/bytes.ts";
import type { FieldInfo, Message } from "../../base/protobuf.ts";
import { LENGTH, WireReader } from "../../base/protobuf-wire.ts";
import { INSPECT_UNITS, ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import { RangeResponse, TxnResponse } from "../../coordination/messages.ts";
import type { ReaderWork } from "../../storage/engine/reader-work.ts";
import { nestedOf, protoName, toJson } from "./proto-json.ts";

type AnyMessage = Pick<Message<unknown, never>, "fields" | "decode">;

/** A message up to this size is converted in one step. */
export const UNSLICED_BYTES_MAX: number = 64 * 1024;
const CHUNK_CHARACTERS = 256 * 1024;

/**
 * Each of the message's `buffers` ends between two fields, except in a `TxnResponse`. `unslicedBytesMax`: for tests.
 */
export function* jsonInSlices(
  message: AnyMessage,
  buffers: readonly Uint8Array[],
  meter: SliceMeter,
  unslicedBytesMax: number = UNSLICED_BYTES_MAX,
): Steps<readonly Buffer[]> {
  const chunks: Buffer[] = [];
  const joined = message === TxnResponse ? [yield* join(buffers, meter)] : buffers;
  yield* writeJson(message, joined, meter, (chunk) => chunks.push(chunk), unslicedBytesMax);
  return chunks;
}

function* join(buffers: readonly Uint8Array[], meter: SliceMeter): Steps<Uint8Array> {
  const joined = new Uint8Array(buffers.reduce((sum, buffer) => sum + buffer.length, 0));
  let at = 0;
  for (const buffer of buffers) {
    joined.set(buffer, at);
    at += buffer.length;
    if (meter.spend(buffer.length)) yield;
  }
  return joined;
}

/** Like `jsonInSlices`, in a reader thread, for a range response. */
export const rangeJsonWork: ReaderWork = function* (buffers, { meter }) {
  const chunks: Buffer[] = [];
  const steps = writeJson(RangeResponse, buffers, meter, (chunk) => chunks.push(chunk));
  for (let isDone = false; !isDone;) {
    isDone = steps.next().done === true;
    yield* chunks.splice(0);
    yield undefined;
  }
};

/** Calls `emit` for each chunk of JSON as it is produced. */
function* writeJson(
  message: AnyMessage,
  buffers: readonly Uint8Array[],
  meter: SliceMeter,
  emit: (chunk: Buffer) => unknown,
  unslicedBytesMax: number = UNSLICED_BYTES_MAX,
): Steps<void> {
  let text = "";
  const write = (more: string): void => {
    text += more;
    if (text.length < CHUNK_CHARACTERS) return;
    emit(Buffer.from(text));
    text = "";
  };

  const convert = function* (of: AnyMessage, bytes: readonly Uint8Array[]): Steps<void> {
    const length = bytes.reduce((sum, one) => sum + one.length, 0);
    if (length > unslicedBytesMax) return yield* convertFields(of, bytes);
    write(
      JSON.stringify(
        toJson(of, of.decode(bytes.length === 1 && bytes[0] !== undefined ? bytes[0] : concatBytes(bytes))),
      ),
    );
    if (meter.spend(ROW_UNITS + length)) yield;
  };

  const convertFields = function* (of: AnyMessage, bytes: readonly Uint8Array[]): Steps<void> {
    const { nested, others } = yield* split(of, bytes, meter);
    const plain = toJson(of, of.decode(concatBytes(others)));
    // A row with a large value has all its bytes here.
    if (meter.spend(ROW_UNITS + others.reduce((sum, one) => sum + one.length, 0))) yield;
    let separator = "{";
    for (const [name, info] of messageFields(of)) {
      const found = nested.get(info.number);
      const field = protoName(name, info);
      if (found !== undefined) {
        write(`${separator}${JSON.stringify(field)}:`);
        separator = ",";
        if (!info.repeated) {
          yield* convert(nestedOf(info), found);
          continue;
        }
        for (const [i, one] of found.entries()) {
          write(i === 0 ? "[" : ",");
          yield* convert(nestedOf(info), [one]);
        }
        write("]");
      } else if (Object.hasOwn(plain, field)) {
        write(`${separator}${JSON.stringify(field)}:${JSON.stringify(plain[field])}`);
        separator = ",";
      }
    }
    write(separator === "{" ? "{}" : "}");
  };

  yield* convert(message, buffers);
  emit(Buffer.from(text));
}

/** The fields in the order in which they are printed, with the members of a oneof in its place. */
function* messageFields({ fields }: AnyMessage): Generator<readonly [string, FieldInfo]> {
  for (const [name, info] of Object.entries(fields)) {
    if (info.kind === "oneof") yield* Object.entries(info.members ?? {});
    else yield [name, info];
  }
}

/** Nested messages by the number of their field, and the bytes of all other fields. */
function* split(
  of: AnyMessage,
  buffers: readonly Uint8Array[],
  meter: SliceMeter,
): Steps<{ readonly nested: ReadonlyMap<number, readonly Uint8Array[]>; readonly others: readonly Uint8Array[] }> {
  const numbers = new Set<number>();
  for (const [, info] of messageFields(of)) if (info.kind === "message") numbers.add(info.number);
  const nested = new Map<number, Uint8Array[]>();
  const others: Uint8Array[] = [];
  for (const buffer of buffers) {
    const input = new WireReader(buffer);
    while (input.at < buffer.length) {
      const from = input.at;
      const tag = input.tag();
      const number = tag >>> 3;
      if ((tag & 7) === LENGTH && numbers.has(number)) {
        const found = nested.get(number);
        if (found === undefined) nested.set(number, [input.view()]);
        else found.push(input.view());
      } else {
        input.skip(tag & 7, number, buffer.length);
        others.push(buffer.subarray(from, input.at));
      }
      if (meter.spend(INSPECT_UNITS)) yield;
    }
  }
  return { nested, others };
}
