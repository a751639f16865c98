/**
 * Writes a tar archive of regular files in memory.
 * Source  POSIX.1-2017, `pax`, "ustar Interchange Format".
 */
import { assert } from "../../base/assert.ts";

const BLOCK_BYTES = 512;
const NAME_BYTES_MAX = 100;
const CHECKSUM_AT = 148;

const octal = (value: number, digits: number): string => `${value.toString(8).padStart(digits, "0")}\0`;

/** `files`: the text of each path. Only their owner may read them. */
export function tarOf(files: ReadonlyMap<string, string>, modifiedMs: number): Buffer {
  const blocks = [...files].flatMap(([path, text]) => {
    assert(Buffer.byteLength(path) <= NAME_BYTES_MAX, "a path fits in the header", { path });
    const body = Buffer.from(text);
    const header = Buffer.alloc(BLOCK_BYTES);
    header.write(path);
    const [mode, owner, blank] = [octal(0o600, 7), octal(0, 7), " ".repeat(8)];
    const fields = [mode, owner, owner, octal(body.length, 11), octal(Math.floor(modifiedMs / 1_000), 11), blank, "0"];
    header.write(fields.join(""), NAME_BYTES_MAX);
    header.write("ustar\u000000", 257);
    const sum = header.reduce((total, byte) => total + byte, 0);
    header.write(octal(sum, 6), CHECKSUM_AT);
    return [header, body, Buffer.alloc((BLOCK_BYTES - (body.length % BLOCK_BYTES)) % BLOCK_BYTES)];
  });
  return Buffer.concat([...blocks, Buffer.alloc(2 * BLOCK_BYTES)]);
}
