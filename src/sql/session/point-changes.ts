/**
 * What follows the rows of a point program, and the statements that run inside it: referential actions, AFTER triggers,
 * and the statements of routines. Each of these is a program too, and all of them are one run (point/all-or-nothing).
 * Owns    their order; the writes, deferred checks and counts of the whole run.
 * Leaves  foreign keys to `point-references.ts`; the run and its table locks to `point-runner.ts`.
 *
 * point/own-writes. A local transaction shows every write that it has received, and none that a statement still
 *     buffers. So a nested statement runs only where that is what it has to see (routines/snapshots), and it writes
 *     only if no statement around it will read again.
 *
 * `SELECT add_line(id) FROM lines WHERE id < 9` must not find the rows that `add_line` inserts. A program would, so it
 * stops at that INSERT. `SELECT add_line(7)` reads nothing itself, and is a program.
 */
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { ConstraintCheck } from "../dml/constraint-check.ts";
import { growthOf } from "../dml/plan-change.ts";
import type { TriggerEvents } from "../dml/trigger-events.ts";
import { fireAtOnce } from "../execution/after-triggers.ts";
import type {
  NestedCaller,
  NestedPlan,
  NestedPrograms,
  SessionContext,
  SessionExecution,
} from "../execution/session-context.ts";
import type { PointFrame, StatementSetup } from "../execution/statement-setup.ts";
import type { ChangedRows, TransactionBlock } from "../state/transaction-block.ts";
import type { LocalStatement } from "../storage/local-statement.ts";
import { POINT_ROWS_MAX, stopProgram } from "../storage/point-reads.ts";
import type { Change } from "../storage/write-set.ts";
import type { SqlRow } from "../values/sql-row.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { checkAtOnce, type ReferenceSteps } from "./point-references.ts";

/** point/bounded, for the memory of the writes that statements inside a program add. */
const NESTED_BYTES_MAX = 1024 * 1024;
const NONE: readonly never[] = [];

/** A statement whose program is running. */
interface Running {
  /** `calling`: it has no tables. */
  readonly kind: "calling" | "reading" | "changing";
  /** The `bytes` of the run when it began. */
  readonly bytes: number;
  readonly outer: Running | undefined;
}

const FIRST = {
  calling: { kind: "calling", bytes: 0, outer: undefined },
  reading: { kind: "reading", bytes: 0, outer: undefined },
  changing: { kind: "changing", bytes: 0, outer: undefined },
} as const;

export interface PointScope {
  readonly block: TransactionBlock;
  readonly catalog: CatalogVersion;
  /** No check is deferred. */
  readonly isSingle: boolean;
}

export class PointChanges implements NestedPrograms, ReferenceSteps {
  /** The memory of the writes that the transaction has received from this run. */
  bytes = 0;
  /** A statement inside the program has changed or locked rows. */
  hasNestedWrites = false;
  deferred: readonly ConstraintCheck[] = NONE;
  readonly #session: SessionContext;
  readonly #setup: StatementSetup;
  readonly #frame: PointFrame;
  readonly #write: (changes: Iterable<Change>) => void;
  #scope: PointScope | undefined;
  #running: Running | undefined;
  #statementsLeft = 0;
  #counts: (ChangedRows & { readonly storage: number })[] | undefined;
  #lockedTables: Set<number> | undefined;
  #forExpressions: SessionExecution | undefined;

  constructor(session: SessionContext, setup: StatementSetup, frame: PointFrame, rows: LocalStatement) {
    this.#session = session;
    this.#setup = setup;
    this.#frame = frame;
    this.#write = (changes) => rows.write(changes);
  }

  begin(scope: PointScope, kind: Running["kind"]): void {
    this.#scope = scope;
    this.#running = FIRST[kind];
    this.#statementsLeft = POINT_ROWS_MAX;
    this.bytes = 0;
    this.hasNestedWrites = false;
    this.deferred = NONE;
    this.#counts = this.#lockedTables = undefined;
  }

  /** The run has ended or stopped. */
  leave(): void {
    this.#scope = this.#forExpressions = undefined;
  }

  /** Ends the outermost statement, if it changes rows. */
  finish(execution: SessionExecution): void {
    this.#running = undefined;
    this.#finish(execution);
  }

  /** As in the general executor, the checks and triggers of referential actions follow those of their cause. */
  #finish(execution: SessionExecution): void {
    this.bytes += execution.statement.writes.drain(this.#write);
    const first = execution.work.takeChecks();
    if (first.length === 0 && execution.work.triggers === undefined) return;
    const { block, isSingle } = this.#scope ?? stopProgram();
    let checks = [first];
    let events = [execution.work.triggers];
    while (checks.length > 0) {
      const actions: SessionExecution[] = [];
      for (const list of checks) {
        const deferred = checkAtOnce(list, execution, !isSingle, { steps: this, actions });
        if (deferred.length > 0) this.deferred = [...this.deferred, ...deferred];
      }
      for (const each of events) if (each !== undefined) this.#fire(each);
      checks = actions.map(({ work }) => work.takeChecks());
      events = actions.map(({ work }) => work.triggers);
    }
    if (this.deferred.length + block.state.deferredChecks.length > POINT_ROWS_MAX) stopProgram();
  }

  #fire(events: TriggerEvents): void {
    fireAtOnce(events, this.forExpressions((this.#scope ?? stopProgram()).catalog));
  }

  runAction(planned: NestedPlan, parameters: readonly SqlValue[]): SessionExecution {
    const execution = this.#execution(parameters);
    this.#runProgram(planned, execution, []);
    this.bytes += execution.statement.writes.drain(this.#write);
    return execution;
  }

  run(planned: NestedPlan, parameters: readonly SqlValue[], caller: NestedCaller, rows: SqlRow[]): number {
    const { block, catalog } = this.#scope ?? stopProgram();
    const { roles, database } = this.#session;
    const isWriting = planned.type === "change" || planned.plan.isWriting;
    if (caller.catalog !== catalog || !this.#seesRightRows(caller, isWriting)) stopProgram(); // point/own-writes
    if (isWriting && (block.isReadOnly || !roles.allowsClass("write", database.name))) stopProgram();
    const execution = this.#execution(parameters);
    const count = this.#runProgram(planned, execution, rows);
    if (isWriting) this.#finish(execution);
    return count;
  }

  /** point/own-writes */
  #seesRightRows({ isReadOnly, isInExpression, isTrigger }: NestedCaller, isWriting: boolean): boolean {
    const running = this.#running;
    if (isReadOnly) return !isWriting && (isInExpression || running?.bytes === this.bytes);
    for (let each = running; each !== undefined; each = each.outer) {
      // A BEFORE trigger has to see the earlier rows of its statement, which that writes one at a time.
      const isFirstRow = each === running && isTrigger && !isInExpression;
      if (each.kind !== "calling" && (isWriting || (each.kind === "changing" && !isFirstRow))) return false;
    }
    return !this.#frame.statement.writes.hasBuffered;
  }

  #runProgram({ type, plan }: NestedPlan, execution: SessionExecution, rows: SqlRow[]): number {
    const program = (type === "query" ? plan.nestedPoint : plan.point) ?? stopProgram();
    if (this.#statementsLeft-- <= 0 || this.bytes > NESTED_BYTES_MAX) stopProgram(); // point/bounded
    for (const target of plan.targets) this.#frame.lockTable(target.kind === "table" ? target : stopProgram());
    const isWriting = type === "change" || plan.isWriting;
    const outer = this.#running;
    const kind = isWriting ? "changing" : plan.reads.length > 0 ? "reading" : "calling";
    this.hasNestedWrites ||= isWriting;
    this.#running = { kind, bytes: this.bytes, outer };
    const count = program(execution, rows); // an error ends the whole run
    this.#running = outer;
    if (type === "change") this.count(plan.table.rows.storage, count, growthOf(plan.verb) * count);
    return count;
  }

  #execution(parameters: readonly SqlValue[]): SessionExecution {
    const { block, catalog } = this.#scope ?? stopProgram();
    const environment = this.#setup.environment(block, catalog);
    return this.#setup.pointExecution({ block, catalog, environment, parameters }, this.#frame);
  }

  forExpressions(catalog: CatalogVersion): SessionExecution {
    if (catalog !== this.#scope?.catalog) stopProgram();
    if (this.#forExpressions?.path !== this.#session.roles.path)
      this.#forExpressions = { ...this.#execution(NONE), isExpression: true };
    return this.#forExpressions;
  }

  count(storage: number, changed: number, grown: number): void {
    (this.#counts ??= []).push({ storage, changed, grown });
  }

  locked(storage: number): void {
    (this.#lockedTables ??= new Set()).add(storage);
  }

  /** Adds the rest of a run that has succeeded to its transaction. */
  applyTo(block: TransactionBlock, isSingle: boolean): void {
    if (!isSingle) for (const storage of this.#lockedTables ?? NONE) block.addLockedTable(storage);
    const { deferred } = this;
    if (deferred.length > 0)
      block.state = { ...block.state, deferredChecks: [...block.state.deferredChecks, ...deferred] };
    for (const { storage, changed, grown } of this.#counts ?? NONE) {
      block.changeCount += changed;
      block.countChanges(storage, changed, grown);
    }
  }
}
