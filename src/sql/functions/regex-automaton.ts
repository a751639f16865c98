/**
 * Finds the positions at which a part of a regular expression can end or start, in one pass over the string.
 * Source  Thompson 1968 for the NFA; Russ Cox, "Regular Expression Matching in the Wild", for the lazily built DFA.
 */
import { clearedByInterrupts } from "../budget/budget.ts";
import { type CharacterTest, type Constraint, codeBefore, type RegexNode, tooComplex } from "./regex-tree.ts";

/** A string being matched, with the positions at which each lookaround holds. */
export interface Subject {
  readonly text: string;
  lookarounds?: Map<Constraint, Uint8Array>;
}

export interface Scan {
  readonly from: number;
  /** Before `from` for a backward scan. */
  readonly to: number;
  readonly isBackward?: boolean;
  /** A match may begin at any position of the scan, not only at `from`. */
  readonly isFloating?: boolean;
}

/** Calls `visit` with each position at which a match is complete, until it returns true. Returns whether it did. */
export function scan(node: RegexNode, subject: Subject, range: Scan, visit: (at: number) => boolean): boolean {
  const { isBackward = false, isFloating = false } = range;
  let kinds = automata.get(node);
  if (kinds === undefined) automata.set(node, (kinds = []));
  const automaton = (kinds[Number(isBackward) + 2 * Number(isFloating)] ??= new Automaton(
    node,
    isBackward,
    isFloating,
  ));
  return automaton.run(subject, range, visit);
}

/** The positions that `scan` visits, as flags by distance from the lower end of the range. */
export function marksOf(node: RegexNode, subject: Subject, range: Scan): Uint8Array {
  const low = Math.min(range.from, range.to);
  const marks = new Uint8Array(Math.abs(range.to - range.from) + 1);
  scan(node, subject, range, (at) => {
    marks[at - low] = 1;
    return false;
  });
  return marks;
}

/** The automata of all patterns share one limit, counted in units of about 8 bytes. */
const CACHE_SIZE_MAX = 2_000_000;
const automata = clearedByInterrupts(new Map<RegexNode, (Automaton | undefined)[]>());
let cacheSize = 0;

/** Each constraint uses one bit of the context. */
const CONSTRAINTS_MAX = 30;
const CODES = 0x11_0000;

interface NfaState {
  readonly id: number;
  /** Undefined: the state consumes nothing. */
  readonly accepts: CharacterTest | undefined;
  /** The bit that the context must have, or 0. */
  readonly requires: number;
  readonly next: NfaState[];
}

interface DfaState {
  /** The NFA states that consume a character. */
  readonly members: readonly NfaState[];
  readonly isFinal: boolean;
  /** Transitions by character, if no constraint holds at the next position. */
  readonly ascii: (DfaState | undefined)[];
  /** Transitions by character and context. */
  readonly others: Map<number, DfaState>;
}

class Automaton {
  readonly #isBackward: boolean;
  readonly #isFloating: boolean;
  readonly #constraints: Constraint[] = [];
  readonly #final: NfaState;
  readonly #start: NfaState;
  /** DFA states by the ids of their members, and start states by their context. */
  readonly #states = new Map<string | number, DfaState>();
  #count = 0;

  constructor(node: RegexNode, isBackward: boolean, isFloating: boolean) {
    this.#isBackward = isBackward;
    this.#isFloating = isFloating;
    this.#final = this.#state([]);
    this.#start = this.#build(node, this.#final);
    this.#charge(16 * this.#count);
  }

  run(subject: Subject, { from, to }: Scan, visit: (at: number) => boolean): boolean {
    const { text } = subject;
    const isBackward = this.#isBackward;
    let state = this.#first(this.#context(subject, from));
    for (let at = from; ;) {
      if (state.isFinal && visit(at)) return true;
      if ((isBackward ? at <= to : at >= to) || (state.members.length === 0 && !this.#isFloating)) return false;
      const code = isBackward ? codeBefore(text, at) : (text.codePointAt(at) ?? 0);
      at += (isBackward ? -1 : 1) * (code > 0xffff ? 2 : 1);
      const context = this.#context(subject, at);
      const cached = code < 0x80 && context === 0 ? state.ascii[code] : state.others.get(context * CODES + code);
      state = cached ?? this.#step(state, code, context);
    }
  }

  #state(next: NfaState[], accepts?: CharacterTest, requires = 0): NfaState {
    return { id: this.#count++, accepts, requires, next };
  }

  /** Returns the state that matches `node` and then continues with `next`. */
  #build(node: RegexNode, next: NfaState): NfaState {
    switch (node.type) {
      case "character":
        return this.#state([next], node.accepts);
      case "constraint":
        if (!this.#constraints.includes(node.constraint)) this.#constraints.push(node.constraint);
        if (this.#constraints.length > CONSTRAINTS_MAX) throw tooComplex();
        return this.#state([next], undefined, 1 << this.#constraints.indexOf(node.constraint));
      case "group":
      case "reference":
        return this.#build(node.item, next);
      case "choice":
        return this.#state(node.items.map((item) => this.#build(item, next)));
      case "sequence":
        for (const item of this.#isBackward ? node.items : node.items.toReversed()) next = this.#build(item, next);
        return next;
      case "repeat": {
        let state = this.#state([next]);
        if (Number.isFinite(node.max)) {
          for (let i = node.min; i < node.max; i++) state = this.#state([this.#build(node.item, state), next]);
        } else state.next.push(this.#build(node.item, state));
        for (let i = 0; i < node.min; i++) state = this.#build(node.item, state);
        return state;
      }
    }
  }

  /** The constraints that hold at a position, as bits. */
  #context(subject: Subject, at: number): number {
    let context = 0;
    let bit = 1;
    for (const constraint of this.#constraints) {
      if (holds(constraint, subject, at)) context |= bit;
      bit <<= 1;
    }
    return context;
  }

  #first(context: number): DfaState {
    let state = this.#states.get(context);
    if (state === undefined) this.#states.set(context, (state = this.#closure([this.#start], context)));
    return state;
  }

  #step(state: DfaState, code: number, context: number): DfaState {
    const reached = state.members.flatMap((member) => (member.accepts?.(code) === true ? member.next : []));
    if (this.#isFloating) reached.push(this.#start);
    const next = this.#closure(reached, context);
    if (code < 0x80 && context === 0) state.ascii[code] = next;
    else state.others.set(context * CODES + code, next);
    this.#charge(4);
    return next;
  }

  /** The epsilon closure: follows all transitions that consume nothing. */
  #closure(reached: readonly NfaState[], context: number): DfaState {
    const all = new Set(reached);
    const members: NfaState[] = [];
    for (const state of all) {
      if (state.accepts !== undefined) members.push(state);
      else if ((context & state.requires) === state.requires) for (const next of state.next) all.add(next);
    }
    const isFinal = all.has(this.#final);
    const key = `${isFinal} ${Uint32Array.from(members, ({ id }) => id)
      .sort()
      .join()}`;
    const cached = this.#states.get(key);
    if (cached !== undefined) return cached;
    const state = { members, isFinal, ascii: new Array<undefined>(0x80).fill(undefined), others: new Map() };
    this.#charge(0xb0 + 2 * members.length);
    this.#states.set(key, state);
    return state;
  }

  /** A scan in progress keeps its current state, from which the discarded ones become unreachable. */
  #charge(size: number): void {
    cacheSize += size;
    if (cacheSize <= CACHE_SIZE_MAX) return;
    cacheSize = 0;
    automata.clear();
    this.#states.clear();
  }
}

function holds(constraint: Constraint, subject: Subject, at: number): boolean {
  const { text } = subject;
  if (constraint.type === "position") return constraint.holds(text, at);
  subject.lookarounds ??= new Map();
  let marks = subject.lookarounds.get(constraint);
  if (marks === undefined) {
    const range = constraint.isAhead ? { from: text.length, to: 0, isBackward: true } : { from: 0, to: text.length };
    marks = marksOf(constraint.item, subject, { ...range, isFloating: true });
    subject.lookarounds.set(constraint, marks);
  }
  return (marks[at] === 1) !== constraint.isNegated;
}
