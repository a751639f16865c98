/**
 * Matches regular expressions with back references. An automaton finds the candidates, with each reference replaced by
 * its group. This module then tries the divisions of a candidate among the groups, until the references agree.
 * Source  PostgreSQL 15, section 9.7.3.3.
 *
 * The number of divisions can be exponential, so the search ends with 54000 after `WORK_MAX` steps.
 */
import { SqlError } from "../sql-error.ts";
import { lowerCase } from "./letter-case.ts";
import { marksOf, type Subject, scan } from "./regex-automaton.ts";
import { CAPTURES, type RegexNode, SHORTEST } from "./regex-tree.ts";

/** In scanned characters, in addition to `WORK_PER_CHARACTER` for each character of the string. */
const WORK_MAX = 5_000_000;
const WORK_PER_CHARACTER = 200;
const WORK_PER_SCAN = 10;

export interface Captures {
  readonly groups: (string | undefined)[];
  readonly groupStarts: (number | undefined)[];
}

export class ReferenceSearch {
  readonly #subject: Subject;
  #work: number;

  constructor(subject: Subject) {
    this.#subject = subject;
    this.#work = WORK_MAX + WORK_PER_CHARACTER * subject.text.length;
  }

  /** The end of the match that starts at `from`, or -1. Records its groups. */
  endOf(root: RegexNode, from: number, found: Captures): number {
    return this.#ends(root, from, this.#subject.text.length).find((to) => this.#agrees(root, from, to, found)) ?? -1;
  }

  #spend(characters: number): void {
    this.#work -= WORK_PER_SCAN + characters;
    if (this.#work < 0) throw new SqlError("54000", "the back references of the regular expression take too long");
  }

  /** The ends of the candidates, with the preferred one first. */
  #ends(node: RegexNode, from: number, to: number): readonly number[] {
    const ends: number[] = [];
    scan(node, this.#subject, { from, to }, (at) => ends.push(at) < 0);
    this.#spend((ends.at(-1) ?? from) - from);
    return (node.flags & SHORTEST) === 0 ? ends.reverse() : ends;
  }

  /** `node` has a candidate from `from` to `to`. If the result is false, `found` is unchanged. */
  #agrees(node: RegexNode, from: number, to: number, found: Captures): boolean {
    if ((node.flags & CAPTURES) === 0) return true;
    this.#spend(found.groups.length);
    const trial = { groups: [...found.groups], groupStarts: [...found.groupStarts] };
    if (!this.#divides(node, from, to, trial)) return false;
    Object.assign(found.groups, trial.groups);
    Object.assign(found.groupStarts, trial.groupStarts);
    return true;
  }

  #divides(node: RegexNode, from: number, to: number, found: Captures): boolean {
    const text = this.#subject.text.slice(from, to);
    switch (node.type) {
      case "reference": {
        const group = found.groups[node.index];
        if (group?.length !== text.length) return false;
        return group === text || (node.ignoresCase && lowerCase(group) === lowerCase(text));
      }
      case "group":
        found.groups[node.index] = text;
        found.groupStarts[node.index] = from;
        return this.#agrees(node.item, from, to, found);
      case "choice":
        return node.items.some(
          (item) => this.#ends(item, from, to).includes(to) && this.#agrees(item, from, to, found),
        );
      case "sequence":
        return this.#concatenates(node.items as readonly [RegexNode, RegexNode], from, to, found); // it captures
      case "repeat":
        return this.#repeats(node, from, to, found);
      default:
        return true;
    }
  }

  #concatenates([left, right]: readonly [RegexNode, RegexNode], from: number, to: number, found: Captures): boolean {
    this.#spend(to - from);
    const starts = marksOf(right, this.#subject, { from: to, to: from, isBackward: true });
    return this.#ends(left, from, to).some((middle) => {
      if (starts[middle - from] !== 1) return false;
      clearGroups(left, found);
      return this.#agrees(left, from, middle, found) && this.#agrees(right, middle, to, found);
    });
  }

  /** A depth-first search over the ends of the iterations. Only the last ones may be empty. */
  #repeats({ item, min, max }: RegexNode & { type: "repeat" }, from: number, to: number, found: Captures): boolean {
    if (item.type === "reference" && found.groups[item.index] === undefined) return false;
    const prefersOne = from === to && (item.flags & SHORTEST) === 0 && this.#ends(item, to, to).length > 0;
    if (prefersOne && this.#agrees(item, to, to, found)) return true;
    const pending = [{ start: from, end: from, count: 0 }];
    for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
      const { start, end, count } = next;
      clearGroups(item, found);
      if (count > 0 && !this.#agrees(item, start, end, found)) continue;
      if (end === to && count >= min) return true;
      if (count === max) continue;
      for (const after of this.#ends(item, end, to).toReversed())
        if (after > end || end === to) pending.push({ start: end, end: after, count: count + 1 });
    }
    return false;
  }
}

function clearGroups(node: RegexNode, found: Captures): void {
  if ((node.flags & CAPTURES) === 0 || node.type === "reference") return;
  if (node.type === "group") found.groups[node.index] = found.groupStarts[node.index] = undefined;
  for (const child of "items" in node ? node.items : "item" in node ? [node.item] : []) clearGroups(child, found);
}
