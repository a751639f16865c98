/**
 * Encodes a batch of engine writes as one buffer, which moves to the writer thread without a copy. Each write is u8
 * kind, u16 first length, u32 second length (little-endian), and the two byte strings:
 *     put           key, then space for the value's header, value
 *     delete        key, nothing
 *     delete-range  from, to
 * Both threads run the same build, so the format has no version.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { INSPECT_UNITS, runToEnd, type SliceMeter, type Steps, unlimited } from "../../base/slices.ts";
import { ENGINE_KEY_BYTES_MAX, type EngineWrite } from "../../storage/engine/engine.ts";
import { VALUE_HEADER_BYTES } from "./lmdb-value.ts";

const HEAD_BYTES = 7;
/** The cost of packing a write, in units of one copied byte. */
const WRITE_UNITS = 256;
const PUT = 0;
const DELETE = 1;
const DELETE_RANGE = 2;

export type StoredWrite =
  /** `stored` begins with space for the value's header. */
  | { readonly type: "put"; readonly key: Buffer; readonly stored: Buffer }
  | { readonly type: "delete"; readonly key: Buffer }
  | { readonly type: "delete-range"; readonly from: Buffer; readonly to: Buffer };

export function packBatch(writes: readonly EngineWrite[]): Uint8Array<ArrayBuffer> {
  return runToEnd(packInSlices(writes, unlimited));
}

/** The writes must not change until the end. */
export function* packInSlices(writes: readonly EngineWrite[], meter: SliceMeter): Steps<Uint8Array<ArrayBuffer>> {
  let length = 0;
  for (const write of writes) {
    length += HEAD_BYTES + firstOf(write).length + secondBytes(write);
    if (meter.spend(INSPECT_UNITS)) yield;
  }
  const bytes = new Uint8Array(length);
  const view = new DataView(bytes.buffer);
  let at = 0;
  for (const write of writes) {
    const first = firstOf(write);
    const second = write.type === "put" ? write.value : write.type === "delete" ? EMPTY_BYTES : write.to;
    const secondLength = second.length + (write.type === "put" ? VALUE_HEADER_BYTES : 0);
    bytes[at] = write.type === "put" ? PUT : write.type === "delete" ? DELETE : DELETE_RANGE;
    view.setUint16(at + 1, first.length, true);
    view.setUint32(at + 3, secondLength, true);
    bytes.set(first, at + HEAD_BYTES);
    at += HEAD_BYTES + first.length + secondLength;
    bytes.set(second, at - second.length);
    if (meter.spend(WRITE_UNITS + secondLength)) yield;
  }
  return bytes;
}

/** The writes of a packed batch, in order, as views of it. */
export function* unpackBatch(bytes: Buffer): Generator<StoredWrite> {
  for (let at = 0; at < bytes.length;) {
    const kind = bytes[at];
    const keyEnd = at + HEAD_BYTES + bytes.readUInt16LE(at + 1);
    const end = keyEnd + bytes.readUInt32LE(at + 3);
    const first = bytes.subarray(at + HEAD_BYTES, keyEnd);
    const second = bytes.subarray(keyEnd, end);
    if (kind === PUT) yield { type: "put", key: first, stored: second };
    else if (kind === DELETE) yield { type: "delete", key: first };
    else {
      assert(kind === DELETE_RANGE, "an unknown kind of write", { kind });
      yield { type: "delete-range", from: first, to: second };
    }
    at = end;
  }
}

function firstOf(write: EngineWrite): Uint8Array {
  if (write.type === "delete-range") {
    assert(
      write.from.length <= ENGINE_KEY_BYTES_MAX && write.to.length <= ENGINE_KEY_BYTES_MAX,
      "a bound is over the limit of a key",
    );
    return write.from;
  }
  const { key } = write;
  assert(key.length >= 1 && key.length <= ENGINE_KEY_BYTES_MAX, "not a key", { length: key.length });
  return key;
}

function secondBytes(write: EngineWrite): number {
  switch (write.type) {
    case "put":
      return VALUE_HEADER_BYTES + write.value.length;
    case "delete":
      return 0;
    case "delete-range":
      return write.to.length;
  }
}
