/**
 * Evaluates a tsquery against a document.
 * Source  PostgreSQL's documentation, "Basic Text Matching"; PostgreSQL 15, src/backend/utils/adt/tsvector_op.c, for
 *         the meaning of operators inside a phrase.
 */
import type { Connection, Operand, QueryNode, TsQuery } from "../../values/text-search/query-tree.ts";
import { type Occurrence, positionOf, type TsVector, weightOf } from "../../values/text-search/tsvector.ts";

export interface Document {
  has(operand: Operand): boolean;
  /** Ascending and distinct. undefined: the operand occurs at unknown positions, so no phrase with it matches. */
  positionsOf(operand: Operand): readonly number[] | undefined;
}

/** The positions at which matches end, or all others. A match begins `width` positions before its end. */
interface Matches {
  readonly ends: readonly number[];
  readonly isComplement: boolean;
  readonly width: number;
}

const NONE: Matches = { ends: [], isComplement: false, width: 0 };

const isEmpty = (matches: Matches | undefined): boolean => matches?.ends.length === 0 && !matches.isComplement;

/** Aligns both sides at the end of the wider one, or for a phrase at the end of the right one. */
function combine({ type, distance }: Connection, left: Matches, right: Matches): Matches {
  const [leftWidth, rightWidth] = [isEmpty(left) ? 0 : left.width, isEmpty(right) ? 0 : right.width];
  const width = type === "phrase" ? leftWidth + distance + rightWidth : Math.max(leftWidth, rightWidth);
  const [leftShift, rightShift] = [width - leftWidth, type === "phrase" ? 0 : width - rightWidth];
  const holds = (isLeft: boolean, isRight: boolean): boolean => {
    const [a, b] = [isLeft !== left.isComplement, isRight !== right.isComplement];
    return type === "or" ? a || b : a && b;
  };
  const isComplement = holds(false, false);
  const ends: number[] = [];
  for (let i = 0, j = 0; i < left.ends.length || j < right.ends.length;) {
    const [a, b] = [(left.ends[i] ?? Infinity) + leftShift, (right.ends[j] ?? Infinity) + rightShift];
    if (holds(a <= b, b <= a) !== isComplement) ends.push(Math.min(a, b));
    if (a <= b) i++;
    if (b <= a) j++;
  }
  return { ends, isComplement, width };
}

/** undefined: unknown. */
function matchesOf(node: QueryNode, document: Document): Matches | undefined {
  if (node.type === "lexeme") {
    const ends = document.positionsOf(node);
    return ends && { ends, isComplement: false, width: 0 };
  }
  if (node.type === "not") {
    const inner = matchesOf(node.argument, document);
    return inner && { ...inner, isComplement: !inner.isComplement };
  }
  const left = matchesOf(node.left, document);
  if (node.type !== "or" && isEmpty(left)) return NONE;
  const right = matchesOf(node.right, document);
  if (isEmpty(right) && (node.type !== "or" || isEmpty(left))) return NONE;
  return left && right && combine(node, left, right);
}

export function holdsIn(node: QueryNode, document: Document): boolean {
  switch (node.type) {
    case "lexeme":
      return document.has(node);
    case "not":
      return !holdsIn(node.argument, document);
    case "and":
      return holdsIn(node.left, document) && holdsIn(node.right, document);
    case "or":
      return holdsIn(node.left, document) || holdsIn(node.right, document);
    case "phrase": {
      const matches = matchesOf(node, document);
      return matches !== undefined && !isEmpty(matches);
    }
  }
}

/** The indexes of the lexemes that an operand names. */
export function lexemesFor(vector: TsVector, { lexeme, isPrefix }: Operand): readonly number[] {
  const { lexemes } = vector;
  const first = vector.lowerBound(lexeme);
  if (!isPrefix) return lexemes[first] === lexeme ? [first] : [];
  const found: number[] = [];
  for (let i = first; lexemes[i]?.startsWith(lexeme) === true; i++) found.push(i);
  return found;
}

export const hasWeight = ({ weights }: Operand, occurrence: Occurrence): boolean =>
  weights === 0 || (weights & (1 << weightOf(occurrence))) !== 0;

export function isMatch(vector: TsVector, { root }: TsQuery): boolean {
  const listsFor = (operand: Operand): readonly (readonly Occurrence[])[] =>
    lexemesFor(vector, operand).map((i) => vector.occurrences[i] ?? []);
  return (
    root !== undefined &&
    holdsIn(root, {
      has: (operand) =>
        listsFor(operand).some((list) => list.length === 0 || list.some((it) => hasWeight(operand, it))),
      positionsOf(operand) {
        const lists = listsFor(operand);
        if (lists.some((list) => list.length === 0)) return undefined;
        const positions = lists.flatMap((list) => list.filter((it) => hasWeight(operand, it)).map(positionOf));
        return lists.length === 1 ? positions : [...new Set(positions)].sort((a, b) => a - b);
      },
    })
  );
}
