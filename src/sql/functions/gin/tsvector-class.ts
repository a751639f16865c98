/** `tsvector_ops`: the terms are the lexemes. Weights, positions and negations are left to the recheck. */
import type { QueryNode, TsQuery } from "../../values/text-search/query-tree.ts";
import type { TsVector } from "../../values/text-search/tsvector.ts";
import { anyOf, EVERY_ROW, type GinClass, type TermQuery } from "./gin-class.ts";

function conditionOf(node: QueryNode): TermQuery {
  if (node.type === "lexeme") return { type: node.isPrefix ? "prefix" : "term", term: node.lexeme };
  if (node.type === "not") return EVERY_ROW;
  const type = node.type === "or" ? "or" : "and";
  const args = [node.left, node.right].map(conditionOf).flatMap((arg) => (arg.type === type ? arg.args : arg));
  return { type, args };
}

const search = ({ root }: TsQuery): TermQuery => (root === undefined ? anyOf([]) : conditionOf(root));

export const tsvectorClass: GinClass = {
  termsOf: ({ lexemes }: TsVector) => lexemes,
  searches: { "@@ tsquery": search, "@@@ tsquery": search },
};
