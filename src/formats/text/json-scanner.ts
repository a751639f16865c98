/** Validates JSON lines with the loops of `json.wat`, and parses only the members that are read. */
import { utf8 } from "../../base/bytes.ts";
import { KernelPool } from "../kernel-pool.ts";
import { jsonCode } from "./json-code.ts";
import { parseJson } from "./json-lines.ts";
import { Scanner, TEXT } from "./scanner.ts";

interface Functions {
  members(end: number, count: number, isMultibyte: number): number;
}

/** The addresses of the names and of the rows. */
const NAMES = 66_560;
const ROWS = 67_584;
const NAME_BYTES = 64;
const NAMES_MAX = 15;
/** A shorter number has no integer beyond 2^53. */
const SHORT_NUMBER = 16;

const kernels = new KernelPool<Functions>(jsonCode);

/** The names as the kernel wants them. Undefined: they are too many or too long. */
export function memberTable(names: readonly string[]): Uint8Array | undefined {
  if (names.length > NAMES_MAX) return undefined;
  const table = new Uint8Array(names.length * NAME_BYTES);
  for (const [i, name] of names.entries()) {
    const bytes = utf8(name);
    if (4 + bytes.length > NAME_BYTES || !name.isWellFormed()) return undefined;
    table[i * NAME_BYTES] = bytes.length;
    table.set(bytes, i * NAME_BYTES + 4);
  }
  return table;
}

/** The fields of a line are the members of `table`. It scans only lines that are valid objects. */
export class JsonScanner extends Scanner<Functions> {
  /** `bytes` are UTF-8. */
  constructor(text: string, bytes: Uint8Array, table: Uint8Array) {
    super(kernels, text, bytes, true);
    const { kernel } = this;
    kernel.bytes.set(table, NAMES);
    this.at = ROWS / 4;
    this.last =
      kernel.call.members(TEXT + bytes.length, table.length / NAME_BYTES, Number(text.length < bytes.length)) / 4;
  }

  /** As `jsonValues` parses it. Undefined: the object has no such member. */
  field(index: number): unknown {
    const { ints, bytes } = this.kernel;
    const at = this.at + 4 * index;
    const from = ints[at] as number;
    const to = ints[at + 1] as number;
    const address = ints[at + 2] as number;
    if (address === 0) return undefined;
    if (ints[at + 3] !== 0) return this.text.slice(from, to);
    if (to - from < 10) {
      let value = 0;
      let i = address;
      for (let digit = 0; (digit = (bytes[i] as number) ^ 48) < 10; i++) value = value * 10 + digit;
      if (i - address === to - from) return value;
    }
    const source = this.text.slice(from, to);
    const first = bytes[address] as number;
    const isNumber = first === 45 || (first ^ 48) < 10;
    return isNumber && to - from < SHORT_NUMBER ? Number(source) : parseJson(source, BigInt);
  }
}
