/**
 * Matches regular expressions by PostgreSQL's rules (design/sql.md#types). The match starts as early as possible, and
 * is the longest or the shortest there, as the first quantifier prefers. Only then is it divided among the groups, from
 * left to right.
 * Source  PostgreSQL 15, section 9.7.3.5.
 *
 *     'key=abc123' and (.*?)(\d+)   the match is the shortest, key=abc1, so the second group is 1
 */
import { BoundedMap } from "../../base/bounded-map.ts";
import { marksOf, type Subject, scan } from "./regex-automaton.ts";
import { parseRegex } from "./regex-parser.ts";
import { type Captures, ReferenceSearch } from "./regex-references.ts";
import { CAPTURES, REFERENCES, type RegexNode, regexNode, SHORTEST, textStart } from "./regex-tree.ts";

export interface RegexMatch {
  readonly start: number;
  readonly end: number;
  /** Undefined for a group that did not participate. Group 0 is the whole match. */
  readonly groups: readonly (string | undefined)[];
  readonly groupStarts: readonly (number | undefined)[];
}

export interface Pattern {
  readonly groupCount: number;
  test(text: string): boolean;
  /** The matches from left to right, which do not overlap. */
  matches(text: string, from?: number): Iterable<RegexMatch>;
}

const CACHED_LENGTH_MAX = 1_000;
const CACHE_ENTRIES_MAX = 500;
const cache = new BoundedMap<Pattern>(CACHE_ENTRIES_MAX);

/** `flags` are PostgreSQL's: i, c, n, m, s, x, q. The caller handles `g`. Throws 2201B for an invalid pattern. */
export function compilePattern(source: string, flags = ""): Pattern {
  if (source.length > CACHED_LENGTH_MAX) return new CompiledPattern(source, flags);
  const key = `${flags}\0${source}`; // no text contains NUL
  return cache.get(key) ?? cache.put(key, new CompiledPattern(source, flags));
}

class CompiledPattern implements Pattern {
  readonly groupCount: number;
  readonly #root: RegexNode;
  readonly #isAnchored: boolean;

  constructor(source: string, flags: string) {
    ({ root: this.#root, groupCount: this.groupCount } = parseRegex(source, flags));
    this.#isAnchored = isAnchored(this.#root);
  }

  test(text: string): boolean {
    if ((this.#root.flags & REFERENCES) !== 0) return this.matches(text)[Symbol.iterator]().next().done !== true;
    return scan(this.#root, { text }, { from: 0, to: text.length, isFloating: !this.#isAnchored }, () => true);
  }

  *matches(text: string, from = 0): Iterable<RegexMatch> {
    const root = this.#root;
    const subject = { text };
    const starts = this.#isAnchored
      ? Uint8Array.of(from === 0 ? 1 : 0)
      : marksOf(root, subject, { from: text.length, to: from, isBackward: true, isFloating: true });
    const search = (root.flags & REFERENCES) === 0 ? undefined : new ReferenceSearch(subject);
    for (let offset = starts.indexOf(1); offset >= 0;) {
      const start = from + offset;
      const found = {
        groups: new Array<string | undefined>(this.groupCount + 1).fill(undefined),
        groupStarts: [start],
      };
      const end = search?.endOf(root, start, found) ?? preferredEnd(root, subject, start, text.length, () => true);
      if (end >= 0) {
        found.groups[0] = text.slice(start, end);
        if (search === undefined) capture(root, subject, start, end, found);
        yield { start, end, groups: found.groups, groupStarts: found.groupStarts };
      }
      offset = starts.indexOf(1, Math.max(end, start + 1) - from);
    }
  }
}

function isAnchored(node: RegexNode | undefined): boolean {
  if (node?.type === "sequence") return isAnchored(node.items[0]);
  return node?.type === "group" ? isAnchored(node.item) : node === textStart;
}

/** The last end of a match of `node` that `isAllowed` accepts, or the first if the node prefers that. -1: none. */
function preferredEnd(
  node: RegexNode,
  subject: Subject,
  from: number,
  to: number,
  isAllowed: (at: number) => boolean,
): number {
  let end = -1;
  scan(node, subject, { from, to }, (at) => {
    if (!isAllowed(at)) return false;
    end = at;
    return (node.flags & SHORTEST) !== 0;
  });
  return end;
}

const matchesExactly = (node: RegexNode, subject: Subject, from: number, to: number): boolean =>
  scan(node, subject, { from, to }, (at) => at === to);

/** Whether `node` matches from a position up to `to`. */
function reaching(node: RegexNode, subject: Subject, from: number, to: number): (at: number) => boolean {
  const marks = marksOf(node, subject, { from: to, to: from, isBackward: true });
  return (at) => marks[at - from] === 1;
}

/** Records the groups in `node`, which matches exactly from `from` to `to`. */
function capture(node: RegexNode, subject: Subject, from: number, to: number, found: Captures): void {
  if ((node.flags & CAPTURES) === 0) return;
  if (node.type === "group") {
    found.groups[node.index] = subject.text.slice(from, to);
    found.groupStarts[node.index] = from;
    capture(node.item, subject, from, to, found);
  } else if (node.type === "choice") {
    const branch = node.items.find((item) => matchesExactly(item, subject, from, to));
    if (branch !== undefined) capture(branch, subject, from, to, found);
  } else if (node.type === "sequence") {
    const [left, right] = node.items as readonly [RegexNode, RegexNode]; // a sequence that captures has two items
    const middle = preferredEnd(left, subject, from, to, reaching(right, subject, from, to));
    capture(left, subject, from, middle, found);
    capture(right, subject, middle, to, found);
  } else if (node.type === "repeat") {
    const { item } = node;
    if (from < to) capture(item, subject, lastIteration(node, subject, from, to), to, found);
    else if ((item.flags & SHORTEST) === 0 && matchesExactly(item, subject, to, to)) {
      capture(item, subject, to, to, found);
    }
  }
}

/** Where the last iteration starts. Each one is as long or as short as its item prefers, and none is empty. */
function lastIteration(node: RegexNode & { type: "repeat" }, subject: Subject, from: number, to: number): number {
  const unbounded = Number.isFinite(node.max) ? undefined : reaching(node, subject, from, to);
  let start = from;
  for (let max = node.max - 1; max > 0; max--) {
    const first = start;
    const canFinish = unbounded ?? reaching(regexNode({ ...node, max }), subject, first, to);
    const end = preferredEnd(node.item, subject, first, to, (at) => at > first && canFinish(at));
    if (end === to) break;
    start = end;
  }
  return start;
}
