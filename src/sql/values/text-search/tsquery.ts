/**
 * tsquery: lexemes combined by `&`, `|`, `!` and `<->`. It is stored in the protocol's binary format.
 * Source  PostgreSQL 15, src/backend/utils/adt/tsquery.c and tsquery_util.c, for that format and for the order.
 */
import { ByteWriter, utf8 } from "../../../base/bytes.ts";
import { SqlError } from "../../sql-error.ts";
import { defineType } from "../define-type.ts";
import type { SqlType } from "../sql-type.ts";
import { BinaryInput, byteLength, LEXEME_BYTES_END, legacyCrc, putUnsigned } from "./lexeme-text.ts";
import { checkedDistance, parseQuery } from "./query-parser.ts";
import {
  connection,
  negation,
  nodesOf,
  nodeText,
  operand,
  operandsOf,
  QUERY_DEPTH_MAX,
  type QueryNode,
  TsQuery,
  tooDeep,
} from "./query-tree.ts";

const OPERAND = 1;
const OPERATOR = 2;
/** By their codes, which begin at 1. */
const OPERATOR_TYPES = ["not", "and", "or", "phrase"] as const;

function write(out: ByteWriter, { root }: TsQuery): void {
  putUnsigned(out, root?.count ?? 0, 4);
  for (const node of nodesOf(root)) {
    if (node.type === "lexeme") out.u8(OPERAND).u8(node.weights).u8(Number(node.isPrefix)).rawText(node.lexeme).u8(0);
    else out.u8(OPERATOR).u8(OPERATOR_TYPES.indexOf(node.type) + 1);
    if (node.type === "phrase") putUnsigned(out, node.distance, 2);
  }
}

function read(bytes: Uint8Array): TsQuery {
  const input = new BinaryInput(bytes);
  const invalid = (): SqlError => new SqlError("22P03", "invalid tsquery");
  const node = (depth: number): QueryNode => {
    if (depth > QUERY_DEPTH_MAX) throw tooDeep();
    const [kind, code] = [input.unsigned(1), input.unsigned(1)];
    if (kind === OPERAND) {
      const [isPrefix, lexeme] = [input.unsigned(1) !== 0, input.string()];
      if (code > 15 || lexeme === "" || byteLength(lexeme) > LEXEME_BYTES_END) throw invalid();
      return operand(lexeme, isPrefix, code);
    }
    const type = kind === OPERATOR ? OPERATOR_TYPES[code - 1] : undefined;
    if (type === undefined) throw invalid();
    if (type === "not") return negation(node(depth + 1));
    const distance = type === "phrase" ? input.unsigned(2) : 0;
    const right = node(depth + 1);
    return connection(type, node(depth + 1), right, distance);
  };
  const count = input.unsigned(4);
  const root = count === 0 ? undefined : node(1);
  if (count !== (root?.count ?? 0)) throw invalid();
  input.end();
  return new TsQuery(root);
}

/** Operands sort after operators, by descending checksum. As in PostgreSQL, weights and `:*` do not count. */
export function writeOperandKey(out: ByteWriter, lexeme: string): void {
  const bytes = utf8(lexeme);
  putUnsigned(out.u8(OPERATOR_TYPES.length), legacyCrc(bytes) ^ 0x7fff_ffff, 4);
  out.raw(bytes).u8(0);
}

export const operatorKey = (type: (typeof OPERATOR_TYPES)[number]): number => 3 - OPERATOR_TYPES.indexOf(type);

function sortKey({ root }: TsQuery): Uint8Array {
  const out = new ByteWriter();
  const visit = (node: QueryNode): void => {
    if (node.type === "lexeme") return writeOperandKey(out, node.lexeme);
    out.u8(operatorKey(node.type));
    if (node.type === "not") return visit(node.argument);
    visit(node.right);
    visit(node.left);
    putUnsigned(out, ~node.distance, 2);
  };
  putUnsigned(out, root?.count ?? 0, 4);
  const size = operandsOf(root).reduce((sum, { lexeme }) => sum + byteLength(lexeme) + 1, 0);
  putUnsigned(out, size, 4);
  if (root !== undefined) visit(root);
  return out.finish();
}

export const tsqueryType = (): SqlType =>
  defineType({
    oid: 3615,
    name: "tsquery",
    representation: "custom",
    category: "U",
    arrayOid: 3645,
    codec: { write, read, sortKey },
    textOf: ({ root }: TsQuery) => (root === undefined ? "" : nodeText(root)),
    parse: (text) => parseQuery(text),
    binaryOf(query: TsQuery) {
      const out = new ByteWriter();
      write(out, query);
      return out.finish();
    },
    readBinary(bytes) {
      const query = read(bytes);
      for (const node of nodesOf(query.root)) if (node.type === "phrase") checkedDistance(node.distance);
      return query;
    },
  });
