/**
 * Searches for an order of a partition's operations that respects real time and that the model accepts.
 * Source  Wing & Gong 1993; Lowe 2017, section 4.
 *
 * These rules prune the search. None of them excludes an order that is needed:
 * linear/reads-first. If an operation fits now and never changes the object, take it now. In every valid order it could
 *     be moved forward to this position.
 * linear/keep-needed-value. Do not overwrite a value that a completed operation must still see, unless another
 *     operation can write it again.
 * linear/earliest-of-equals. If several completed operations are equal, take the one that ends first, because equal
 *     operations are interchangeable. Writes whose values no operation saw or refers to forget their values, and so
 *     become equal.
 * linear/lazy-unknowns. Use an unknown operation only where it makes another step possible.
 * linear/revision-bound. If responses contain revisions, do not raise the revision above one that a remaining operation
 *     needs.
 * linear/memoize-states. Do not search a state twice, nor a state that has used more unknown operations than an equal
 *     one before.
 *
 * Example of linear/keep-needed-value: the register holds "a", and client 3's completed read of "a" is not ordered yet.
 * No other operation writes "a". A write of "b" must not come next, because the read would then fit nowhere.
 */
import { assert } from "../../../base/assert.ts";
import { addToList } from "../../../base/maps.ts";
import type { Operation } from "../history.ts";
import type { Model } from "../model.ts";
import { type CallListEntry, link, relink, unlink } from "./call-list.ts";
import type { Item } from "./item.ts";
import { Revisions } from "./revisions.ts";
import { DoneSet, NONE_USED, type UsedUp, VisitedStates } from "./search-state.ts";

const POLL_EVERY = 16_384;
/** The maximum number of cached pairs of set and state per partition. They take some hundred megabytes. */
const SEEN_MAX = 2_000_000;

export interface Budget {
  steps: number;
  readonly maxSteps: number;
  readonly isOver: (() => boolean) | undefined;
  /** The number of steps after which `isOver` is called next. */
  pollAt: number;
}

export function budgetOf(maxSteps: number, isOver: (() => boolean) | undefined): Budget {
  return { steps: 0, maxSteps, isOver, pollAt: POLL_EVERY };
}

interface Move<State> {
  readonly operation: number;
  /** How to undo the step: with the call's entry in the list, or for an unknown operation with its class. */
  readonly from:
    | { readonly type: "completed"; readonly call: CallListEntry }
    | { readonly type: "unknown"; readonly of: number };
  /** The state after the step. */
  readonly state: State;
}

/** One level of the search: the step that led to it, and the steps that remain to be tried. */
interface Frame<State> {
  readonly state: State;
  readonly taken: Move<State> | undefined;
  /** The state before `taken`. */
  readonly before: State | undefined;
  moves: readonly Move<State>[];
  nextMove: number;
  /** Completed operations are tried first; unknown ones only if these fail. */
  phase: "completed" | "unknown";
}

export type Found<Input, Output> =
  | { readonly type: "ok"; readonly order: readonly Operation<Input, Output>[] }
  | {
      readonly type: "violation";
      /** The longest order that was found, and the completed operation that fits nowhere after it. */
      readonly order: readonly Operation<Input, Output>[];
      readonly stuck: Operation<Input, Output>;
    }
  | { readonly type: "unknown"; readonly why: "steps" | "time" | "memory" };

export class Search<State, Input, Output> {
  readonly #model: Model<State, Input, Output>;
  readonly #items: readonly Item<Input, Output>[];
  readonly #budget: Budget;
  readonly #head: CallListEntry;
  /**
   * Unknown operations with equal inputs, sorted by their calls. They are interchangeable, and the one with the
   * earliest call fits wherever another one does. So they are used in this order, and a count identifies the used ones.
   */
  readonly #classes: readonly (readonly number[])[];
  /** The classes by the value that they need; under undefined, those that need none. */
  readonly #classesByNeed: ReadonlyMap<string | undefined, readonly number[]>;
  readonly #used: Uint32Array;
  /** The classes in use, in order of first use: a stack, because the search backtracks in reverse order. */
  readonly #usedClasses: number[] = [];
  /** For each completed operation: the class of equal operations to which it belongs (linear/earliest-of-equals). */
  readonly #classOf: Int32Array;
  /** For each class of equal operations: the one that ends first among those that may come next, as of `#round`. */
  readonly #firstOfClass: Int32Array;
  readonly #classRound: Int32Array;
  #round = 0;
  readonly #values = new Values();
  readonly #revisions: Revisions;
  readonly #done: DoneSet;
  readonly #seen = new VisitedStates();
  #completedLeft = 0;

  constructor(model: Model<State, Input, Output>, items: readonly Item<Input, Output>[], budget: Budget) {
    this.#model = model;
    this.#items = items;
    this.#budget = budget;
    const classes = new Map<string, number[]>();
    const equalClasses = new Map<string, number>();
    this.#classOf = new Int32Array(items.length);
    for (const [index, { operation, input, end, writes, saw }] of items.entries()) {
      assert(operation.end > operation.call, "an operation must end after its call", operation);
      if (writes !== undefined) this.#values.addWriter(writes, 1);
      if (end !== Number.POSITIVE_INFINITY) {
        this.#completedLeft++;
        if (saw !== undefined) this.#values.addWitness(saw, 1);
        const name = JSON.stringify([input, operation.output ?? null]);
        const equalClass = equalClasses.getOrInsertComputed(name, () => equalClasses.size);
        this.#classOf[index] = equalClass;
        continue;
      }
      const name = JSON.stringify(input);
      addToList(classes, name, index);
    }
    this.#firstOfClass = new Int32Array(equalClasses.size);
    this.#classRound = new Int32Array(equalClasses.size);
    this.#classes = [...classes.values()];
    this.#classesByNeed = Map.groupBy(this.#classes.keys(), (of) => items[this.#classes[of]?.[0] ?? -1]?.needs);
    for (const members of classes.values()) members.sort((a, b) => this.#callOf(a) - this.#callOf(b));
    this.#used = new Uint32Array(this.#classes.length);
    this.#revisions = new Revisions(
      items.map(({ operation: { input, output } }) =>
        output === undefined ? undefined : model.revision?.(input, output),
      ),
    );
    this.#done = new DoneSet(items.length);
    this.#head = link(items);
  }

  run(): Found<Input, Output> {
    const frames: Frame<State>[] = [this.#frame(this.#model.init(), undefined, undefined)];
    let best: { readonly order: readonly number[]; readonly stuck: number } | undefined;
    while (this.#completedLeft > 0) {
      const over = this.#isOver();
      if (over !== undefined) return { type: "unknown", why: over };
      const frame = frames.at(-1);
      if (frame === undefined) return this.#violation(best);
      const move = frame.moves[frame.nextMove++];
      if (move !== undefined) {
        this.#apply(move);
        if (this.#seen.add(this.#done.copy(), this.#usedThatCounts(move.state), this.#model.key(move.state))) {
          frames.push(this.#frame(move.state, move, frame.state));
        } else {
          this.#undo(move);
        }
      } else if (frame.phase === "completed") {
        frame.phase = "unknown";
        frame.moves = this.#unknownMoves(frame);
        frame.nextMove = 0;
      } else {
        if (best === undefined || frames.length - 1 > best.order.length) {
          best = { order: taken(frames), stuck: this.#firstEnd().operation };
        }
        frames.pop();
        if (frame.taken !== undefined) this.#undo(frame.taken);
      }
    }
    return { type: "ok", order: this.#operations(taken(frames)) };
  }

  /** Pairs of class and count. Omits classes that can no longer change anything, as their use is irrelevant. */
  #usedThatCounts(state: State): UsedUp {
    if (this.#usedClasses.length === 0) return NONE_USED;
    const held = this.#model.holds?.(state);
    const pairs: (readonly [of: number, count: number])[] = [];
    for (const of of this.#usedClasses) {
      const first = this.#classes[of]?.[0];
      if (first === undefined || this.#isDead(state, held, this.#item(first))) continue;
      pairs.push([of, this.#used[of] ?? 0]);
    }
    return pairs.sort((a, b) => a[0] - b[0]).flat();
  }

  #isDead(state: State, held: string | undefined, { input, needs }: Item<Input, Output>): boolean {
    const model = this.#model;
    if (model.isDead?.(state, input) === true) return true;
    return model.holds !== undefined && needs !== undefined && needs !== held && !this.#values.canBeWritten(needs);
  }

  #frame(state: State, taken: Move<State> | undefined, before: State | undefined): Frame<State> {
    const frame: Frame<State> = { state, taken, before, moves: [], nextMove: 0, phase: "completed" };
    const moves: Move<State>[] = [];
    const key = this.#model.key(state);
    this.#findFirstOfClasses();
    // Every operation that was called before the first remaining end may come next.
    for (let entry = this.#head.next; entry?.match !== undefined; entry = entry.next) {
      const { operation } = entry;
      if (this.#firstOfClass[this.#classOf[operation] as number] !== operation) continue; // linear/earliest-of-equals
      const move = this.#tryMove(frame, operation, { type: "completed", call: entry });
      if (move === undefined) continue;
      if (this.#item(operation).isRead && this.#model.key(move.state) === key) {
        frame.moves = [move]; // linear/reads-first
        frame.phase = "unknown";
        return frame;
      }
      moves.push(move);
    }
    frame.moves = moves.sort((a, b) => this.#item(a.operation).end - this.#item(b.operation).end);
    return frame;
  }

  /** Finds, among the operations that may come next, the first one to end in each class of equal operations. */
  #findFirstOfClasses(): void {
    const round = ++this.#round;
    for (let entry = this.#head.next; entry?.match !== undefined; entry = entry.next) {
      const { operation } = entry;
      const equalClass = this.#classOf[operation] as number; // one entry per operation
      const first = this.#classRound[equalClass] === round ? (this.#firstOfClass[equalClass] as number) : undefined;
      this.#classRound[equalClass] = round;
      if (first === undefined || this.#item(operation).end < this.#item(first).end)
        this.#firstOfClass[equalClass] = operation;
    }
  }

  #unknownMoves(frame: Frame<State>): readonly Move<State>[] {
    const moves: Move<State>[] = [];
    const before = this.#item(this.#firstEnd().operation).end;
    const tryAll = (classes: readonly number[] | undefined): void => {
      for (const of of classes ?? []) {
        const index = this.#classes[of]?.[this.#used[of] ?? 0];
        if (index === undefined || this.#callOf(index) > before) continue;
        const move = this.#tryMove(frame, index, { type: "unknown", of });
        if (move !== undefined) moves.push(move);
      }
    };
    const held = this.#model.holds?.(frame.state);
    if (this.#model.holds === undefined) {
      for (const classes of this.#classesByNeed.values()) tryAll(classes);
    } else {
      tryAll(this.#classesByNeed.get(undefined));
      if (held !== undefined) tryAll(this.#classesByNeed.get(held));
    }
    // Most unknown operations took effect soon after their call, or never. So the newest one is the most likely.
    return moves.sort((a, b) => this.#callOf(b.operation) - this.#callOf(a.operation));
  }

  #tryMove(frame: Frame<State>, operation: number, from: Move<State>["from"]): Move<State> | undefined {
    if (this.#revisions.isTooEarly(operation)) return undefined;
    const state = this.#step(frame.state, operation);
    if (state === undefined || this.#losesValue(frame.state, state, operation)) return undefined;
    const move = { operation, from, state };
    return this.#isRedundant(frame, move) ? undefined : move;
  }

  /** linear/keep-needed-value: this step overwrites a value that must still be seen and cannot be rewritten. */
  #losesValue(before: State, after: State, operation: number): boolean {
    const model = this.#model;
    if (model.holds === undefined) return false;
    const held = model.holds(before);
    if (held === undefined || held === model.holds(after)) return false;
    const sawIt = this.#item(operation).saw === held ? 1 : 0;
    return this.#values.witnessesLeft(held) > sawIt && !this.#values.canBeWritten(held);
  }

  /**
   * An unknown operation is needed only if it makes a later step possible (linear/lazy-unknowns). The pair of an
   * unknown operation and the next step is skipped in two cases: the next step gives the same state without the unknown
   * operation, or the two give the same state in the other order. That other order is searched elsewhere. Without this
   * rule, every unknown write that was never read would double the search.
   */
  #isRedundant(frame: Frame<State>, move: Move<State>): boolean {
    const key = this.#model.key(move.state);
    const isUnknown = move.from.type === "unknown";
    if (isUnknown && this.#model.key(frame.state) === key) return true; // it changes nothing
    const { taken, before } = frame;
    if (taken === undefined || before === undefined || taken.from.type === "completed") return false;
    const alone = this.#step(before, move.operation);
    if (alone === undefined) return false;
    if (this.#model.key(alone) === key) return true;
    if (isUnknown && move.operation >= taken.operation) return false; // keeps one of the two orders
    const swapped = this.#step(alone, taken.operation);
    return swapped !== undefined && this.#model.key(swapped) === key;
  }

  #step(state: State, index: number): State | undefined {
    const { input, operation } = this.#item(index);
    this.#budget.steps++;
    return this.#model.step(state, input, operation.output);
  }

  #violation(best: { readonly order: readonly number[]; readonly stuck: number } | undefined): Found<Input, Output> {
    assert(best !== undefined, "a failed search has tried at least one order");
    const { order, stuck } = best;
    return { type: "violation", order: this.#operations(order), stuck: this.#item(stuck).operation };
  }

  #operations(order: readonly number[]): readonly Operation<Input, Output>[] {
    return order.map((index) => this.#item(index).operation);
  }

  #isOver(): "steps" | "time" | "memory" | undefined {
    const budget = this.#budget;
    if (budget.steps >= budget.maxSteps) return "steps";
    if (this.#seen.size >= SEEN_MAX) return "memory";
    if (budget.steps < budget.pollAt) return undefined;
    budget.pollAt = budget.steps + POLL_EVERY;
    return budget.isOver?.() === true ? "time" : undefined;
  }

  #item(index: number): Item<Input, Output> {
    const item = this.#items[index];
    assert(item !== undefined, "an index must belong to this partition", { index });
    return item;
  }

  #callOf(index: number): number {
    return this.#item(index).operation.call;
  }

  #firstEnd(): CallListEntry {
    let entry = this.#head.next;
    while (entry?.match !== undefined) entry = entry.next;
    assert(entry !== undefined, "the list must contain the end of every remaining operation");
    return entry;
  }

  #apply(move: Move<State>): void {
    const { from } = move;
    const { writes, saw } = this.#item(move.operation);
    if (writes !== undefined) this.#values.addWriter(writes, -1);
    if (from.type === "unknown") {
      const used = this.#used[from.of] ?? 0;
      if (used === 0) this.#usedClasses.push(from.of);
      this.#used[from.of] = used + 1;
      return;
    }
    if (saw !== undefined) this.#values.addWitness(saw, -1);
    this.#revisions.apply(move.operation);
    this.#done.flip(move.operation);
    unlink(from.call);
    if (from.call.match !== undefined) unlink(from.call.match);
    this.#completedLeft--;
  }

  #undo(move: Move<State>): void {
    const { from } = move;
    const { writes, saw } = this.#item(move.operation);
    if (writes !== undefined) this.#values.addWriter(writes, 1);
    if (from.type === "unknown") {
      const used = (this.#used[from.of] ?? 0) - 1;
      this.#used[from.of] = used;
      if (used === 0) this.#usedClasses.pop();
      return;
    }
    if (saw !== undefined) this.#values.addWitness(saw, 1);
    this.#revisions.undo(move.operation);
    if (from.call.match !== undefined) relink(from.call.match);
    relink(from.call);
    this.#done.flip(move.operation);
    this.#completedLeft++;
  }
}

/** The operations that led to the last level, in their order. */
function taken<State>(frames: readonly Frame<State>[]): readonly number[] {
  return frames.flatMap((frame) => (frame.taken === undefined ? [] : [frame.taken.operation]));
}

/** linear/keep-needed-value. For each value: how many remaining operations write it, and how many saw it. */
class Values {
  readonly #left = new Map<string, { writers: number; witnesses: number }>();

  addWriter(value: string, change: number): void {
    this.#of(value).writers += change;
  }

  addWitness(value: string, change: number): void {
    this.#of(value).witnesses += change;
  }

  canBeWritten(value: string): boolean {
    return (this.#left.get(value)?.writers ?? 0) > 0;
  }

  witnessesLeft(value: string): number {
    return this.#left.get(value)?.witnesses ?? 0;
  }

  #of(value: string): { writers: number; witnesses: number } {
    return this.#left.getOrInsertComputed(value, () => ({ writers: 0, witnesses: 0 }));
  }
}
