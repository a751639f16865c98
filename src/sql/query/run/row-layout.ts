/**
 * Locates variables when an expression is compiled: in the row, in a runtime slot, or in a row of an outer query.
 *
 * Every subquery and every lateral join has a frame. Its plan reads outer values from runtime slots, which the frame's
 * owner fills before each execution of that plan. Each frame has its own slots, even for a variable that another frame
 * also reads, because two plans of one statement may be in progress concurrently.
 *
 *     SELECT (SELECT max(y) FROM b WHERE b.x = a.x) FROM a
 *     the frame of the subquery has a slot for a.x; each row of a sets it
 */
import type { Cte, Expression, QueryNode, Variable } from "../bound/bound-tree.ts";
import type { Operator } from "./operator.ts";

/** Plans a subquery of an expression. */
export type PlanInner = (node: QueryNode, frame: Frame, expression: Expression) => Operator;

/** Allocates slot numbers, which are unique within a plan. */
export class Slots {
  #next = 0;
  allocate(): number {
    return this.#next++;
  }
}

export class Frame {
  readonly slots: Slots;
  readonly outer: RowLayout;
  readonly #bySlot = new Map<number, { readonly variable: Variable; readonly slot: number }>();
  /** The CTEs and work tables that the frame's plan reads but does not compute. Their rows may be recomputed. */
  readonly shared: Set<Cte> = new Set();
  /** How many references to outer variables have been compiled. */
  references = 0;
  /** Set after planning, for a subquery that runs again only if one of `shared` is recomputed. */
  isUncorrelated = false;

  constructor(outer: RowLayout) {
    this.outer = outer;
    this.slots = outer.slots;
  }

  slotOf(variable: Variable): number {
    this.references++;
    let read = this.#bySlot.get(variable.id);
    if (read === undefined) this.#bySlot.set(variable.id, (read = { variable, slot: this.slots.allocate() }));
    return read.slot;
  }

  /** The slots that the owner must fill. */
  get reads(): readonly { readonly variable: Variable; readonly slot: number }[] {
    return [...this.#bySlot.values()];
  }

  addShared(cte: Cte): void {
    this.shared.add(cte);
    this.outer.frame?.addShared(cte);
  }

  /** Called when the operator that computes the rows has been planned in this frame. */
  removeShared(cte: Cte): void {
    this.shared.delete(cte);
    this.outer.frame?.removeShared(cte);
  }
}

export class RowLayout {
  readonly slots: Slots;
  readonly frame: Frame | undefined;
  readonly planInner: PlanInner;
  readonly #positions: ReadonlyMap<number, number>;
  /** Slots of `let` variables and of precomputed subqueries. */
  readonly #lets: ReadonlyMap<number, number>;

  constructor(
    positions: ReadonlyMap<number, number>,
    options: {
      readonly slots: Slots;
      readonly frame: Frame | undefined;
      readonly planInner: PlanInner;
      readonly lets?: ReadonlyMap<number, number>;
    },
  ) {
    this.#positions = positions;
    this.slots = options.slots;
    this.frame = options.frame;
    this.planInner = options.planInner;
    this.#lets = options.lets ?? new Map();
  }

  /** A position in the row, or a slot. */
  find(variable: Variable): { readonly at: "row" | "slot"; readonly index: number } {
    const position = this.#positions.get(variable.id);
    if (position !== undefined) return { at: "row", index: position };
    const slot = this.#lets.get(variable.id) ?? this.frame?.slotOf(variable);
    if (slot !== undefined) return { at: "slot", index: slot };
    throw new TypeError(`Cannot find the column ${variable.name} (#${variable.id}): the plan does not output it`);
  }

  with(lets: readonly (readonly [variable: Variable, slot: number])[]): RowLayout {
    return new RowLayout(this.#positions, {
      slots: this.slots,
      frame: this.frame,
      planInner: this.planInner,
      lets: new Map([...this.#lets, ...lets.map(([{ id }, slot]) => [id, slot] as const)]),
    });
  }

  /** The layout of the rows of a subquery. All other variables come through its frame. */
  inside(positions: ReadonlyMap<number, number>, frame: Frame): RowLayout {
    return new RowLayout(positions, { slots: this.slots, frame, planInner: this.planInner });
  }

  /** The same context with another row layout. */
  over(positions: ReadonlyMap<number, number>): RowLayout {
    return new RowLayout(positions, {
      slots: this.slots,
      frame: this.frame,
      planInner: this.planInner,
      lets: this.#lets,
    });
  }
}
