/**
 * `ts_rewrite`: replaces a subquery. The arguments of `&` and `|` count as sets, so `a & b & c` contains `c & a`.
 * Source  PostgreSQL 15, src/backend/utils/adt/tsquery_rewrite.c, for the order of the result.
 */
import { ByteWriter, compareBytes, equalBytes } from "../../../base/bytes.ts";
import { putUnsigned } from "../../values/text-search/lexeme-text.ts";
import { connection, negation, type QueryNode, TsQuery } from "../../values/text-search/query-tree.ts";
import { operatorKey, writeOperandKey } from "../../values/text-search/tsquery.ts";

interface Term {
  /** Only its operator or operand counts. */
  readonly node: QueryNode;
  /** From right to left. */
  readonly args: readonly Term[];
  /** Sorts like tsquery values of one size. */
  readonly key: Uint8Array;
  /** The substitute, which is not searched again. */
  readonly isFinal?: boolean;
}

const isSet = ({ type }: QueryNode): boolean => type === "and" || type === "or";
const sorted = (terms: readonly Term[]): readonly Term[] => terms.toSorted((a, b) => compareBytes(a.key, b.key));

function termWith(node: QueryNode, args: readonly Term[]): Term {
  const out = new ByteWriter(16);
  if (node.type === "lexeme") writeOperandKey(out, node.lexeme);
  else {
    putUnsigned(out.u8(operatorKey(node.type)), ~args.length, 4);
    for (const { key } of args) out.raw(key);
    if (node.type === "phrase") putUnsigned(out, ~node.distance, 2);
  }
  return { node, args, key: out.finish() };
}

/** `asSets`: nested `&` and `|` are flattened and sorted. */
function termOf(node: QueryNode, asSets: boolean): Term {
  const children = node.type === "lexeme" ? [] : node.type === "not" ? [node.argument] : [node.right, node.left];
  const args = children.map((child) => termOf(child, asSets));
  if (!asSets || !isSet(node)) return termWith(node, args);
  return termWith(node, sorted(args.flatMap((arg) => (arg.node.type === node.type ? arg.args : arg))));
}

function deeplySorted(term: Term): Term {
  const args = term.args.map(deeplySorted);
  return { ...term, ...termWith(term.node, isSet(term.node) ? sorted(args) : args) };
}

/** The arguments of `term` without those of `target`. undefined: it does not have all of them. */
function remainder(term: Term, target: Term): readonly Term[] | undefined {
  if (!isSet(term.node) || term.node.type !== target.node.type) return undefined;
  let found = 0;
  const rest = term.args.filter(({ key }) => {
    const wanted = target.args[found];
    const isWanted = wanted !== undefined && equalBytes(key, wanted.key);
    if (isWanted) found++;
    return !isWanted;
  });
  return found === target.args.length ? rest : undefined;
}

function replaced(term: Term, target: Term, substitute: readonly Term[]): readonly Term[] {
  if (term.isFinal === true) return [term];
  if (equalBytes(term.key, target.key)) return substitute;
  if (term.node.type === "lexeme") return [term];
  const rest = remainder(term, target);
  const own = rest === undefined ? term.args : sorted([...rest, ...substitute.map(deeplySorted)]);
  const args = own.flatMap((arg) => replaced(arg, target, substitute));
  return args.length < (term.node.type === "not" ? 1 : 2) ? args : [{ ...term, args }];
}

function nodeOf({ node, args }: Term): QueryNode {
  const [first, second, ...others] = args.map(nodeOf);
  if (node.type === "lexeme" || first === undefined) return node;
  if (node.type === "not" || second === undefined) return negation(first);
  const start = connection(node.type, second, first, node.distance);
  return others.reduceRight((right, left) => connection(node.type, left, right), start);
}

export function rewrite(query: TsQuery, target: TsQuery, substitute: TsQuery): TsQuery {
  if (query.root === undefined || target.root === undefined) return query;
  const by = substitute.root === undefined ? [] : [{ ...termOf(substitute.root, false), isFinal: true }];
  const [result] = replaced(termOf(query.root, true), termOf(target.root, true), by);
  return new TsQuery(result && nodeOf(result));
}
