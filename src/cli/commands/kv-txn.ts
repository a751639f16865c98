/**
 * `althing kv txn`: a transaction from stdin, in etcdctl's notation. It has three parts: compares, the operations if
 * all compares hold, the operations otherwise. A blank line ends a part, so a part may be empty. The end of the input
 * ends the rest.
 *
 *     mod("stock") = "0"
 *     value("owner") = "alice"
 *
 *     put stock 10
 *     get stock
 *
 *     get owner
 */
import { kv } from "../../api/etcd.ts";
import { utf8 } from "../../base/bytes.ts";
import {
  CompareResult,
  CompareTarget,
  type RequestOpInput,
  type ResponseOp,
  type TxnRequestInput,
} from "../../coordination/messages.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { keyValueColumns, keyValueJson, keyValueRow } from "../etcd/key-values.ts";
import { keyRange } from "../etcd/range.ts";
import { CliFailure, emptyStart } from "../failure.ts";
import { parseJsonString } from "../json.ts";
import { readStdinText } from "../stdin.ts";

type CompareInput = NonNullable<TxnRequestInput["compare"]>[number];

/** If the compares do not hold, the command still succeeds: the transaction has run its other operations. */
export async function txn(context: CommandContext, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  if (process.stdin.isTTY)
    output.note("Type compares, a blank line, operations on success, a blank line, operations on failure, Ctrl-D");
  const request = parseTxn(await readStdinText(signal));
  const client = await context.client(options);
  const result = await client.unary(kv.txn, request, { signal });
  output.record({
    succeeded: result.succeeded,
    revision: result.header?.revision ?? 0,
    responses: result.responses.map(responseJson),
  });
  output.line(result.succeeded ? "success" : "failure");
  for (const { response } of result.responses) {
    switch (response?.type) {
      case "responseRange":
        output.table(keyValueColumns, response.value.kvs.map(keyValueRow));
        break;
      case "responsePut":
        output.line(`put at revision ${result.header?.revision ?? 0}`);
        break;
      case "responseDeleteRange":
        output.line(`${response.value.deleted} deleted`);
        break;
      case "responseTxn": // this notation cannot express nested transactions
      case undefined:
        break;
    }
  }
}

function responseJson({ response }: ResponseOp): Readonly<Record<string, unknown>> {
  switch (response?.type) {
    case "responseRange":
      return { type: "get", count: response.value.count, kvs: response.value.kvs.map(keyValueJson) };
    case "responsePut":
      return { type: "put" };
    case "responseDeleteRange":
      return { type: "del", deleted: response.value.deleted };
    case "responseTxn":
    case undefined:
      return { type: "unknown" };
  }
}

const PARTS = 3;

export function parseTxn(text: string): TxnRequestInput {
  const parts: string[][] = [[]];
  for (const line of text.split("\n").map((written) => written.trim())) {
    if (line === "") parts.push([]);
    else parts.at(-1)?.push(line);
  }
  const [compare = [], success = [], failure = [], ...rest] = parts;
  if (rest.some((part) => part.length > 0)) {
    throw syntaxError(
      `it has more than ${PARTS} parts`,
      "the parts are compares, operations on success and operations on failure, with one blank line between them",
    );
  }
  return {
    compare: compare.map(parseCompare),
    success: success.map(parseOperation),
    failure: failure.map(parseOperation),
  };
}

const relations: Readonly<Record<string, number>> = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  ">": CompareResult.GREATER,
  "<": CompareResult.LESS,
};

/** The maximum length of the input that an error message quotes. */
const QUOTED_LENGTH_MAX = 200;

const mod = { target: CompareTarget.MOD, type: "modRevision" } as const;
const create = { target: CompareTarget.CREATE, type: "createRevision" } as const;
const version = { target: CompareTarget.VERSION, type: "version" } as const;
/** By their names and abbreviations in etcdctl. */
const integerTargets = new Map(Object.entries({ mod, m: mod, create, c: create, version, ver: version }));

function parseCompare(line: string): CompareInput {
  const match = /^(\w+)\(("(?:[^"\\]|\\.)*")\)\s*(=|!=|<|>)\s*("(?:[^"\\]|\\.)*"|\S+)$/.exec(line);
  const [, what, quotedKey, relation, operand] = match ?? [];
  if (what === undefined || quotedKey === undefined || relation === undefined || operand === undefined) {
    throw syntaxError(`"${line}" is not a compare`, 'for example mod("key") = "0"');
  }
  const key = utf8(unquote(quotedKey));
  const value = textOf(operand);
  const common = { key, result: relations[relation] ?? CompareResult.EQUAL };
  const integer = integerTargets.get(what);
  if (integer !== undefined)
    return { ...common, target: integer.target, targetUnion: { type: integer.type, value: parseInteger(value, line) } };
  switch (what) {
    case "value":
    case "val":
      return { ...common, target: CompareTarget.VALUE, targetUnion: { type: "value", value: utf8(value) } };
    case "lease": {
      if (!/^[0-9a-f]{1,16}$/i.test(value))
        throw syntaxError(`"${line}" does not compare with a lease`, "a lease id is hexadecimal");
      return {
        ...common,
        target: CompareTarget.LEASE,
        targetUnion: { type: "lease", value: BigInt.asIntN(64, BigInt(`0x${value}`)) },
      };
    }
    default:
      throw syntaxError(`"${line}" compares ${what}, which does not exist`, "use mod, create, version, value or lease");
  }
}

function parseOperation(line: string): RequestOpInput {
  const words = splitWords(line);
  const [verb, key, second, ...rest] = words;
  if (key === undefined || rest.length > 0)
    throw syntaxError(`"${line}" is not an operation`, "put KEY VALUE, get KEY [END] or del KEY [END]");
  switch (verb) {
    case "put":
      if (second === undefined) throw syntaxError(`"${line}" has no value`, "put KEY VALUE");
      return { request: { type: "requestPut", value: { key: utf8(key), value: utf8(second) } } };
    case "get":
      return { request: { type: "requestRange", value: keyRange(key, second, {}) } };
    case "del":
      if (key === "" && second !== undefined) throw emptyStart('del "\\u0000" END');
      return { request: { type: "requestDeleteRange", value: keyRange(key, second, {}) } };
    default:
      throw syntaxError(`"${line}" is not an operation`, "put KEY VALUE, get KEY [END] or del KEY [END]");
  }
}

/** Splits at spaces. A double-quoted word may contain spaces and JSON escapes. */
function splitWords(line: string): readonly string[] {
  const words = line.match(/"(?:[^"\\]|\\.)*"|\S+/g) ?? [];
  // etcdctl accepts flags here. As a key or a value, a flag would silently select other keys.
  if (words.some((word) => word.startsWith("--"))) {
    throw syntaxError(`"${line}" has a flag`, "give a range as KEY END, and quote a key or value that begins with --");
  }
  return words.map(textOf);
}

function textOf(word: string): string {
  // Otherwise `del 'a b'` would delete the range from `'a` to `b'`.
  if (word.startsWith("'")) throw syntaxError(`${word} begins with a single quote`, "use double quotes, as in JSON");
  return word.startsWith('"') ? unquote(word) : word;
}

function unquote(text: string): string {
  const value = parseJsonString(text);
  if (value === undefined) throw syntaxError(`${text} has invalid quotes`, "quote strings as in JSON");
  // UTF-8 would replace it, so that different keys became the same.
  if (!value.isWellFormed()) throw syntaxError(`${text} has a lone surrogate`, "write both halves of the character");
  return value;
}

function parseInteger(text: string, line: string): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value))
    throw syntaxError(`"${line}" does not compare with an integer`, 'for example version("key") > "1"');
  return value;
}

function syntaxError(reason: string, next: string): CliFailure {
  const quoted = reason.length > QUOTED_LENGTH_MAX ? `${reason.slice(0, QUOTED_LENGTH_MAX)}…` : reason;
  return new CliFailure("usage", `Cannot read the transaction: ${quoted}`, { next });
}
