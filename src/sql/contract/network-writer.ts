/** A `ByteWriter` in network byte order, for the messages of logical replication. */
import { ByteWriter } from "../../base/bytes.ts";

/** `ByteWriter` is little-endian, and the protocol is big-endian. */
export const swapped = (value: number): number =>
  ((value << 24) | ((value & 0xff00) << 8) | ((value >>> 8) & 0xff00) | (value >>> 24)) >>> 0;

export class NetworkWriter extends ByteWriter {
  override u16(value: number): this {
    return this.u8(value >>> 8).u8(value & 0xff);
  }

  override u32(value: number): this {
    return super.u32(swapped(value));
  }

  override u64(value: bigint): this {
    return this.u32(Number(value >> 32n)).u32(Number(value & 0xff_ff_ff_ffn));
  }

  override patchU32(at: number, value: number): this {
    return super.patchU32(at, swapped(value));
  }
}
