/** The contract between the engine and the fuzz targets. */
import { type ErrorCode, isCoreError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";

/** How a target reports to the engine. */
export interface Probe {
  /** Call it before the input is used: the engine prints it even if the thread does not survive. */
  sending(input: string | Uint8Array): void;
  /** Reports a bug that the target has seen outside of `run`, for example in the node's log. */
  fault(message: string): void;
}

export interface Outcome {
  /** The input was executed without an error. */
  readonly isAccepted: boolean;
  /** The operation and its status, without data of the input. */
  readonly name: string;
}

/** Fresh state, such as a node, that receives a sequence of inputs. A method that throws has found a bug. */
export interface Episode {
  /** Generates one input and runs it. */
  run(random: Prng): Promise<Outcome>;
  /** Sends a valid request. Called before the first input, periodically, and after the last. */
  check(): Promise<void>;
  close(): Promise<void>;
}

export type Target = (probe: Probe) => Promise<Episode>;

/** The messages of V8's and Node.js's own errors, which a handler may have wrapped in a regular error. */
const RUNTIME_ERROR = new RegExp(
  [
    "Cannot (?:read|set) propert|Cannot destructure|Cannot convert \\S+ (?:or null )?to (?:a BigInt|object|primitive)",
    "is not (?:a function or|iterable|a constructor)|\\.\\w+ is not a function|Maximum call stack|Cannot mix BigInt",
    "Invalid (?:typed )?array length|Invalid (?:string length|time value|count value|code point)|URI malformed",
    "outside the bounds of|It must be [<>a].* Received|argument must be of type|cannot be converted to a BigInt",
  ].join("|"),
);

/** Throws if the text of an error is that of a `TypeError` or `RangeError` of the runtime. */
export function checkMessage(text: string): void {
  if (RUNTIME_ERROR.test(text)) throw new Error(`an error of the runtime reached the client: ${text.slice(0, 300)}`);
}

/** A message without names and numbers, so that errors of one kind count as one outcome. */
export function kindOf(message: string): string {
  return message
    .slice(0, 400)
    .replaceAll(/"[^"]*"?|'[^']*'?|\S*[^\sA-Za-z:,;]\S*/g, "_")
    .replaceAll(/\s+/g, " ")
    .slice(0, 100);
}

/** Runs a parser, which may reject its input only with one of these codes. */
export async function outcomeOfParser(codes: readonly ErrorCode[], parse: () => unknown): Promise<Outcome> {
  try {
    await parse();
    return { isAccepted: true, name: "ok" };
  } catch (error) {
    if (!isCoreError(error) || !codes.includes(error.code)) throw error;
    checkMessage(error.message);
    return { isAccepted: false, name: kindOf(error.message) };
  }
}
