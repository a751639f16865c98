/** The tree of a tsquery, and its text. */
import { SqlError } from "../../sql-error.ts";
import { LEXEMES_BYTES_MAX, quotedLexeme } from "./lexeme-text.ts";

interface Measured {
  /** The number of nodes, the length of the longest path, and the total length of the lexemes. */
  readonly count: number;
  readonly depth: number;
  readonly length: number;
}

export interface Operand extends Measured {
  readonly type: "lexeme";
  readonly lexeme: string;
  readonly isPrefix: boolean;
  /** Bit 0 for D to bit 3 for A. 0: any weight. */
  readonly weights: number;
}

export type Connective = "and" | "or" | "phrase";

export interface Connection extends Measured {
  readonly type: Connective;
  readonly left: QueryNode;
  readonly right: QueryNode;
  /** 0 unless it is a phrase. */
  readonly distance: number;
}

export type QueryNode = Operand | Connection | (Measured & { readonly type: "not"; readonly argument: QueryNode });

export const DISTANCE_MAX = 16_384;
/** The functions on trees are recursive. */
export const QUERY_DEPTH_MAX = 2_000;

export const tooDeep = (): SqlError => new SqlError("54001", "stack depth limit exceeded");

function checked<T extends QueryNode>(node: T): T {
  if (node.depth > QUERY_DEPTH_MAX) throw tooDeep();
  if (node.length + node.count > LEXEMES_BYTES_MAX) throw new SqlError("54000", "tsquery is too large");
  return node;
}

export const operand = (lexeme: string, isPrefix = false, weights = 0): Operand => ({
  type: "lexeme",
  lexeme,
  isPrefix,
  weights,
  count: 1,
  depth: 1,
  length: lexeme.length,
});

export const negation = (argument: QueryNode): QueryNode =>
  checked({ type: "not", argument, count: argument.count + 1, depth: argument.depth + 1, length: argument.length });

export const connection = (type: Connective, left: QueryNode, right: QueryNode, distance = 0): Connection =>
  checked({
    type,
    left,
    right,
    distance: type === "phrase" ? Math.min(distance, 0x7fff) : 0,
    count: left.count + right.count + 1,
    depth: Math.max(left.depth, right.depth) + 1,
    length: left.length + right.length,
  });

export class TsQuery {
  /** undefined: the empty query, which matches nothing. */
  readonly root: QueryNode | undefined;
  readonly byteSize: number;

  constructor(root: QueryNode | undefined) {
    this.root = root;
    this.byteSize = root === undefined ? 0 : 12 * root.count + root.length;
  }
}

/** In PostgreSQL's stored order: each operator, then its right argument, then its left one. */
export function nodesOf(root: QueryNode | undefined): readonly QueryNode[] {
  const nodes: QueryNode[] = [];
  const open = [root];
  for (let node = open.pop(); node !== undefined; node = open.pop()) {
    nodes.push(node);
    if (node.type === "not") open.push(node.argument);
    else if (node.type !== "lexeme") open.push(node.left, node.right);
  }
  return nodes;
}

export const operandsOf = (root: QueryNode | undefined): readonly Operand[] =>
  nodesOf(root).filter((node) => node.type === "lexeme");

export const PRECEDENCE = { or: 1, and: 2, phrase: 3, not: 4 } as const;

function operandText({ lexeme, isPrefix, weights }: Operand): string {
  const letters = ["A", "B", "C", "D"].filter((_, i) => (weights & (8 >> i)) !== 0).join("");
  return `${quotedLexeme(lexeme)}${isPrefix || weights !== 0 ? ":" : ""}${isPrefix ? "*" : ""}${letters}`;
}

/** `least`: an operator with a lower precedence gets parentheses. */
export function nodeText(node: QueryNode, least = 0): string {
  if (node.type === "lexeme") return operandText(node);
  if (node.type === "not") return `!${nodeText(node.argument, PRECEDENCE.not)}`;
  const own = PRECEDENCE[node.type];
  const symbol = { and: "&", or: "|", phrase: node.distance === 1 ? "<->" : `<${node.distance}>` }[node.type];
  const text = `${nodeText(node.left, own)} ${symbol} ${nodeText(node.right, node.type === "phrase" ? own + 1 : own)}`;
  return own < least ? `( ${text} )` : text;
}
