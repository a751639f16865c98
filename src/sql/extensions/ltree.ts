/**
 * The functions and operators of ltree.
 * Source  PostgreSQL 17, tables F.12 and F.13.
 */
import { compareBytes } from "../../base/bytes.ts";
import { comparisonsOf } from "../functions/comparison-operators.ts";
import { type FunctionDefinition, fn, operator } from "../functions/define-function.ts";
import { SqlError } from "../sql-error.ts";
import type { SqlArray, SqlValue } from "../values/sql-value.ts";
import type { ExtensionContents } from "./define-extension.ts";
import {
  type LabelPattern,
  ltreeTypes,
  type Path,
  type PathQuery,
  parsePath,
  pathOf,
  sortKey,
  type TextQuery,
} from "./ltree-types.ts";

function matchesLabel({ label, flags }: LabelPattern, actual: string): boolean {
  if (flags === "") return label === actual;
  const partsOf = (text: string): readonly string[] => {
    const folded = flags.includes("@") ? text.toLowerCase() : text;
    return flags.includes("%") ? folded.split("_").filter((word) => word !== "") : [folded];
  };
  const words = partsOf(actual);
  return partsOf(label).every((wanted) =>
    words.some((word) => (flags.includes("*") ? word.startsWith(wanted) : word === wanted)),
  );
}

/** One pass over the labels for each level, without backtracking. */
function matchesQuery({ items: labels }: Path, { items: levels }: PathQuery): boolean {
  // Whether the levels so far can consume exactly this many labels.
  let isReached = [true];
  for (const { variants, isNegated, min, max } of levels) {
    const before = isReached;
    // `latest`: the last reached position at least `min` labels back. `earliest`: the start of the matching labels.
    let [latest, earliest] = [-1, 0];
    isReached = Array.from({ length: labels.length + 1 }, (_, end) => {
      const label = labels[end - 1];
      if (label !== undefined && variants.length > 0 && variants.some((it) => matchesLabel(it, label)) === isNegated)
        earliest = end;
      if (before[end - min] === true) latest = end - min;
      return latest >= Math.max(earliest, end - max);
    });
  }
  return isReached[labels.length] === true;
}

function matchesText({ items: labels }: Path, { items }: TextQuery): boolean {
  const stack: boolean[] = [];
  for (const item of items) {
    if (typeof item !== "string") stack.push(labels.some((label) => matchesLabel(item, label)));
    else if (item === "!") stack.push(stack.pop() !== true);
    else stack.push(item === "&" ? !stack.splice(-2).includes(false) : stack.splice(-2).includes(true));
  }
  return stack[0] === true;
}

const startsAt = (path: Path, part: Path, at: number): boolean =>
  part.items.every((label, i) => path.items[at + i] === label);
const isAncestor = (ancestor: Path, path: Path): boolean => startsAt(path, ancestor, 0);
const isDescendant = (path: Path, ancestor: Path): boolean => startsAt(path, ancestor, 0);

function itemsOf<T extends SqlValue>({ items, lengths }: SqlArray): readonly T[] {
  if (lengths.length > 1) throw new SqlError("2202E", "array must be one-dimensional");
  if (items.includes(null)) throw new SqlError("22004", "array must not contain nulls");
  return items as readonly T[]; // as the signature says
}

const matchesAny = (path: Path, queries: SqlArray): boolean =>
  itemsOf<PathQuery>(queries).some((query) => matchesQuery(path, query));

/** A test of a path, or of any path of an array, against a value of `type`. `commutator` takes that value first. */
function tests<T extends SqlValue>(
  symbol: string,
  commutator: string,
  type: string,
  test: (path: Path, other: T) => boolean,
): readonly FunctionDefinition[] {
  const first = (paths: SqlArray, other: T): Path | undefined => itemsOf<Path>(paths).find((path) => test(path, other));
  // In PostgreSQL the operators with ^ use no index.
  const all = ["", "^"].flatMap((prefix) => [
    operator(`ltree ${prefix}${symbol} ${type} bool`, (_, path: Path, other: T) => test(path, other)),
    ...(type === "ltree"
      ? []
      : [operator(`${type} ${prefix}${commutator} ltree bool`, (_, other: T, path: Path) => test(path, other))]),
    operator(
      `ltree[] ${prefix}${symbol} ${type} bool`,
      (_, paths: SqlArray, other: T) => first(paths, other) !== undefined,
    ),
    operator(
      `${type} ${prefix}${commutator} ltree[] bool`,
      (_, other: T, paths: SqlArray) => first(paths, other) !== undefined,
    ),
  ]);
  if (symbol === "?") return all;
  return [
    ...all,
    operator(`ltree[] ?${symbol} ${type} ltree`, (_, paths: SqlArray, other: T) => first(paths, other) ?? null),
  ];
}

function between({ items }: Path, start: number, end: number): Path {
  if (start < 0 || start >= items.length || start > end) throw new SqlError("22023", "invalid positions");
  return pathOf(items.slice(start, end));
}

/** A negative offset counts from the end, and a negative length leaves that many labels. */
function subpath(path: Path, offset: number, length?: number): Path {
  const count = path.items.length;
  const fromStart = (position: number): number => (position < 0 ? count + position : position);
  const start = fromStart(fromStart(offset)); // PostgreSQL wraps twice
  return between(path, start, length === undefined ? count : length < 0 ? count + length : start + length);
}

function indexOf(path: Path, part: Path, offset: number): number {
  const start = offset < 0 ? path.items.length + offset : offset;
  return part.items.length === 0 ? -1 : path.items.findIndex((_label, at) => at >= start && startsAt(path, part, at));
}

/** The longest path that is a proper ancestor of all. */
function commonAncestor(paths: readonly Path[]): Path | null {
  const [first] = paths;
  if (first === undefined || paths.some(({ items }) => items.length === 0)) return null;
  const end = first.items.findIndex((label, i) =>
    paths.some(({ items }) => i === items.length - 1 || items[i] !== label),
  );
  return pathOf(first.items.slice(0, end));
}

const concatenated = (a: Path, b: Path): Path => pathOf([...a.items, ...b.items]);

export const ltree = (): ExtensionContents => ({
  types: ltreeTypes,
  functions: [
    ...comparisonsOf("ltree"),
    ...tests("@>", "<@", "ltree", isAncestor),
    ...tests("<@", "@>", "ltree", isDescendant),
    ...tests("~", "~", "lquery", matchesQuery),
    ...tests("?", "?", "lquery[]", matchesAny),
    ...tests("@", "@", "ltxtquery", matchesText),
    operator("ltree || ltree ltree", (_, a: Path, b: Path) => concatenated(a, b)),
    operator("ltree || text ltree", (_, a: Path, b: string) => concatenated(a, parsePath(b))),
    operator("text || ltree ltree", (_, a: string, b: Path) => concatenated(parsePath(a), b)),
    fn("ltree_addltree(ltree, ltree) ltree", (_, a: Path, b: Path) => concatenated(a, b)),
    fn("ltree_addtext(ltree, text) ltree", (_, a: Path, b: string) => concatenated(a, parsePath(b))),
    fn("ltree_isparent(ltree, ltree) bool", (_, a: Path, b: Path) => isAncestor(a, b)),
    fn("ltree_risparent(ltree, ltree) bool", (_, a: Path, b: Path) => isDescendant(a, b)),
    fn("ltree_cmp(ltree, ltree) int4", (_, a: Path, b: Path) => Math.sign(compareBytes(sortKey(a), sortKey(b)))),
    fn("ltq_regex(ltree, lquery) bool", (_, path: Path, query: PathQuery) => matchesQuery(path, query)),
    fn("subltree(ltree, int4, int4) ltree", (_, path: Path, start: number, end: number) => between(path, start, end)),
    fn("subpath(ltree, int4) ltree", (_, path: Path, offset: number) => subpath(path, offset)),
    fn("subpath(ltree, int4, int4) ltree", (_, path: Path, offset: number, length: number) =>
      subpath(path, offset, length),
    ),
    fn("index(ltree, ltree) int4", (_, path: Path, part: Path) => indexOf(path, part, 0)),
    fn("index(ltree, ltree, int4) int4", (_, path: Path, part: Path, offset: number) => indexOf(path, part, offset)),
    fn("nlevel(ltree) int4", (_, { items }: Path) => items.length),
    fn("text2ltree(text) ltree", (_, text: string) => parsePath(text)),
    fn("ltree2text(ltree) text", (_, { text }: Path) => text),
    fn("lca(ltree[]) ltree", (_, paths: SqlArray) => commonAncestor(itemsOf<Path>(paths))),
    ...[1, 2, 3, 4, 5, 6, 7].map((count) =>
      fn(`lca(ltree${", ltree".repeat(count)}) ltree`, (_, ...paths: readonly Path[]) => commonAncestor(paths)),
    ),
  ],
});
