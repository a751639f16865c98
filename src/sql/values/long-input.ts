/**
 * The input functions for long values, in pieces of about `size` characters (long-value/same-result). The text of a
 * bytea is never one string, because that of 256 MiB would be longer than V8 allows.
 */
import { checkLength } from "../budget/size-limits.ts";
import type { Steps } from "../budget/steps.ts";
import { arraySteps } from "./array-text.ts";
import { binaryArraySteps } from "./array-type.ts";
import { jsonSteps } from "./json-parser.ts";
import { baseTypeOf, builtinNameOf, type SqlType } from "./sql-type.ts";
import { Jsonb, type SqlValue } from "./sql-value.ts";
import { concatSteps, isText } from "./stored-steps.ts";
import { characterBoundary, parseHex, textOfBytes } from "./text-types.ts";
import type { ValueEnvironment } from "./value-environment.ts";

const JSONB_VERSION = 1;

/** Collects the text of one value. */
export class LongInput {
  /** The size of the value so far, as `sizeOf` counts it. */
  bytes = 0;
  /** The length of the pieces that need two bytes per character. */
  #wideLength = 0;
  readonly #type: SqlType;
  readonly #pieces: string[] = [];
  /** For a bytea in hexadecimal: a digit without its second one. */
  #digit = "";
  /** Set for a bytea in hexadecimal. */
  #decoded: Uint8Array[] | undefined;

  constructor(type: SqlType) {
    this.#type = type;
  }

  get memoryBytes(): number {
    return this.bytes + this.#wideLength;
  }

  /** Fails with 54000, or 22023 for an invalid hexadecimal digit. */
  add(piece: string): void {
    let digits = piece;
    if (this.#decoded === undefined) {
      const start = this.#type.representation === "bytes" && this.bytes < 2 ? this.#pieces.join("") + piece : "";
      if (start.startsWith("\\x")) [digits, this.#decoded, this.bytes] = [start.slice(2), [], 0];
      else {
        this.#pieces.push(piece);
        this.bytes += piece.length;
        if (/[\u0100-\uffff]/.test(piece)) this.#wideLength += piece.length;
      }
    }
    if (this.#decoded !== undefined) {
      const text = this.#digit + digits;
      const end = text.length - (text.replace(/[ \n\t\r]+/g, "").length % 2);
      const bytes = parseHex(text.slice(0, end));
      this.#decoded.push(bytes);
      this.#digit = text.slice(end);
      this.bytes += bytes.length;
    }
    checkLength(this.bytes);
  }

  /** Fails like the type's `parse`. */
  *finish(typmod: number, environment: ValueEnvironment, size: number): Steps<SqlValue> {
    const type = this.#type;
    const { budget } = environment;
    if (this.#decoded !== undefined) {
      parseHex(this.#digit); // fails for a last digit without its second one
      return yield* concatSteps(this.#decoded.splice(0));
    }
    const isJson = builtinNameOf(baseTypeOf(type)) === "json";
    if (isText(type) && !isJson) return type.parse(budget.strings.join(this.#pieces), typmod, environment);
    const text = this.#pieces.splice(0).join(""); // this copy takes a step of its own
    yield 0;
    if (type.representation === "jsonb") return new Jsonb(yield* jsonSteps(text, "jsonb", budget, size), text.length);
    if (isJson) {
      yield* jsonSteps(text, "json", budget, size);
      return text;
    }
    const { element } = type;
    if (type.representation !== "array" || element === undefined) return type.parse(text, typmod, environment);
    const itemTypmod = type.baseTypmod ?? typmod;
    return yield* arraySteps(text, (item) => element.parse(item, itemTypmod, environment), { budget, size });
  }
}

/** Reads a parameter of the protocol. A bytea in binary format is a view of `bytes`. */
export function* readSteps(
  bytes: Uint8Array,
  { type, isBinary }: { readonly type: SqlType; readonly isBinary: boolean },
  environment: ValueEnvironment,
  size: number,
): Steps<SqlValue> {
  const { element, representation, baseTypmod = -1 } = type;
  if (isBinary && representation === "array" && element !== undefined && type.kind !== "base")
    return yield* binaryArraySteps(
      bytes,
      element.oid,
      (item) => element.readBinary(item, baseTypmod, environment),
      size,
    );
  const isJsonb = isBinary && representation === "jsonb" && bytes[0] === JSONB_VERSION;
  // For these types both formats have the same text.
  if (isBinary && !isJsonb && !(isText(type) && type.length < 0)) return type.readBinary(bytes, -1, environment);
  const input = new LongInput(type);
  for (let at = isJsonb ? 1 : 0, end = 0; at < bytes.length; at = end) {
    end = characterBoundary(bytes, at + size);
    const before = input.bytes;
    input.add(textOfBytes(bytes.subarray(at, end)));
    yield Math.max(0, input.bytes - before);
  }
  return yield* input.finish(-1, environment, size);
}
