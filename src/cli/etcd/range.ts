/** Key ranges as etcd's protocol writes them: a key and an exclusive end. */
import { utf8 } from "../../base/bytes.ts";
import { CliFailure } from "../failure.ts";

export interface RangeOptions {
  readonly prefix?: boolean;
  readonly fromKey?: boolean;
}

export interface EtcdRangeArguments {
  readonly key: Uint8Array;
  /** Empty: only the key itself. One zero byte: to the end of all keys. */
  readonly rangeEnd: Uint8Array;
}

const ZERO = Uint8Array.of(0);

/** The range that the arguments name. With `--prefix` or `--from-key` an empty key means every key. */
export function keyRange(key: string, end: string | undefined, options: RangeOptions): EtcdRangeArguments {
  const ways = [end !== undefined, options.prefix === true, options.fromKey === true].filter((way) => way).length;
  if (ways > 1) {
    throw new CliFailure("usage", "Cannot use this range: specify only one of an end, --prefix and --from-key");
  }
  const bytes = utf8(key);
  if (ways > 0 && bytes.length === 0) {
    return { key: ZERO, rangeEnd: end === undefined ? ZERO : utf8(end) };
  }
  if (bytes.length === 0)
    throw new CliFailure("usage", "Cannot use an empty key", { next: "'' --from-key means every key" });
  if (options.prefix === true) return { key: bytes, rangeEnd: prefixEnd(bytes) };
  if (options.fromKey === true) return { key: bytes, rangeEnd: ZERO };
  return { key: bytes, rangeEnd: utf8(end ?? "") };
}

/** The first key after all keys that begin with `prefix`; a zero byte if there is none. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix[i] ?? 0xff;
    if (byte === 0xff) continue;
    const end = prefix.slice(0, i + 1);
    end[i] = byte + 1;
    return end;
  }
  return ZERO;
}
