/**
 * Fires queued AFTER triggers. `constraint-checks.ts` decides when.
 * Source  PostgreSQL 15, section 39.1 of its documentation, and the page on CREATE TRIGGER.
 */
import type { Catalog } from "../catalog/catalog.ts";
import { builtinTriggerFunctions, type Trigger, type TriggerConstraint } from "../catalog/trigger.ts";
import {
  bytesOfEvent,
  type DeferredEvents,
  listDeferred,
  type StatementEvent,
  type TriggerEvent,
  type TriggerEvents,
} from "../dml/trigger-events.ts";
import { routineTrigger, type TriggerFunction, triggerFunction } from "../dml/trigger-functions.ts";
import type { MaybePromise } from "../maybe-promise.ts";
import type { PlanContext } from "../query/query-plan.ts";
import type { TransitionTable } from "../query/routine-call.ts";
import { atOnce, stopProgram } from "../storage/point-reads.ts";
import type { SqlStatement } from "../storage/sql-statement.ts";
import type { SessionExecution } from "./session-context.ts";
import { restricted, type SessionRoles } from "./session-roles.ts";

export interface FiringContext {
  /** Each call returns a new statement, whose catalog has been verified. */
  readonly execution: () => Promise<SessionExecution>;
  readonly plan: (execution: SessionExecution) => PlanContext;
  readonly isDeferred: (constraint: TriggerConstraint) => boolean;
  /** Finds the transition tables of an event. */
  readonly statementOf?: (event: TriggerEvent) => StatementEvent | undefined;
  /** Returns an execution at the snapshot of the statement that has caused the events. */
  readonly stableExecution?: ((catalog: Catalog) => SessionExecution) | undefined;
}

const snapshots = new WeakMap<TriggerEvents, SqlStatement>();

function isStable(catalog: Catalog, trigger: Trigger): boolean {
  const routine = catalog.objectOf(trigger.routine);
  return routine?.kind === "routine" && routine.volatility !== "volatile";
}

/**
 * A STABLE function in an AFTER trigger does not see the changes of its statement (routines/snapshots). Call this
 * before the statement's writes end, because a statement that has read nothing has no snapshot yet.
 */
export function keepSnapshot({ work, catalog, statement }: SessionExecution): MaybePromise<unknown> {
  if (work.triggers === undefined) return undefined;
  const hasStable = work.targets?.some((oid) => {
    const relation = catalog.relationOf(oid);
    return (
      relation?.kind !== "sequence" &&
      relation?.triggers?.some((it) => it.timing === "AFTER" && isStable(catalog, it)) === true
    );
  });
  if (hasStable !== true) return undefined;
  snapshots.set(work.triggers, statement);
  return statement.timestamp();
}

export const keptSnapshot = (events: TriggerEvents | undefined): SqlStatement | undefined =>
  events && snapshots.get(events);

/** Fires the triggers of the events in order, and adds those that are deferred to the transaction's state. */
export async function fireEvents(events: readonly TriggerEvent[], context: FiringContext): Promise<void> {
  if (events.every(({ firing }) => firing.triggers.length === 0)) return;
  const execution = await context.execution();
  const immediate = withoutDeferred(events, execution, context);
  const stable = context.stableExecution?.(execution.catalog);
  const functions = new Map<Trigger, TriggerFunction | undefined>();
  for (const event of immediate) {
    const { relation, triggers } = event.firing;
    for (const trigger of triggers) {
      if (!functions.has(trigger)) {
        execution.work.addTarget(relation);
        const exists = hasTrigger(execution.catalog, relation.oid, trigger);
        functions.set(trigger, exists ? triggerFunction(context.plan(execution), relation, trigger) : undefined);
      }
      const caller = stable !== undefined && isStable(execution.catalog, trigger) ? stable : execution;
      const fired = functions.get(trigger)?.(event, caller, transitionTables(trigger, event, context));
      if (fired instanceof Promise) await fired;
    }
    execution.check?.();
    const pause = execution.session.spend(0);
    if (pause !== undefined) await pause;
  }
}

/** Like `fireEvents`, for a point program. It has no deferred and no stable triggers, and no transition tables. */
export function fireAtOnce(events: TriggerEvents, execution: SessionExecution): void {
  for (const event of events.recentRows) {
    const { relation, triggers } = event.firing;
    for (const trigger of triggers) {
      const isPlain = trigger.constraint?.isDeferrable !== true && !builtinTriggerFunctions.has(trigger.routine);
      if (!isPlain || isStable(execution.catalog, trigger)) stopProgram();
      atOnce(routineTrigger(relation, trigger)(event, execution));
    }
  }
}

/** session-roles/deferred-as-caller */
export async function fireDeferred(
  deferred: DeferredEvents | undefined,
  roles: SessionRoles,
  context: FiringContext,
): Promise<void> {
  for (const { events, caller } of listDeferred(deferred))
    await roles.runAsCaller(caller, () => fireEvents(events, context));
}

function withoutDeferred(
  events: readonly TriggerEvent[],
  { block, environment, owner }: SessionExecution,
  { isDeferred }: FiringContext,
): readonly TriggerEvent[] {
  const deferred: TriggerEvent[] = [];
  const isLater = ({ constraint }: Trigger): boolean => constraint !== undefined && isDeferred(constraint);
  const immediate = events.map((event) => {
    const { firing } = event;
    if (!firing.triggers.some(isLater)) return event;
    deferred.push({ ...event, firing: { ...firing, triggers: firing.triggers.filter(isLater) } });
    return { ...event, firing: { ...firing, triggers: firing.triggers.filter((it) => !isLater(it)) } };
  });
  if (deferred.length === 0) return events;
  if (owner.roles.isRestricted) throw restricted("fire deferred trigger"); // session-roles/owners-code
  const earlier = block.state.deferredEvents;
  const bytes = deferred.reduce((sum, event) => sum + bytesOfEvent(event), earlier?.bytes ?? 0);
  environment.budget.checkCapacity(bytes);
  block.state = { ...block.state, deferredEvents: { events: deferred, caller: owner.roles.caller, earlier, bytes } };
  return immediate;
}

/** A deferred trigger may have been dropped since its event. */
function hasTrigger(catalog: Catalog, relation: number, { oid }: Trigger): boolean {
  const found = catalog.relationOf(relation);
  return found?.kind !== "sequence" && found?.triggers?.some((it) => it.oid === oid) === true;
}

function transitionTables(
  { oldTable, newTable }: Trigger,
  event: TriggerEvent,
  { statementOf }: FiringContext,
): readonly TransitionTable[] | undefined {
  if ((oldTable ?? newTable) === undefined) return undefined;
  const { oldRows = [], newRows = [] } = statementOf?.(event) ?? {};
  return [
    ...(oldTable === undefined ? [] : [{ name: oldTable, rows: oldRows }]),
    ...(newTable === undefined ? [] : [{ name: newTable, rows: newRows }]),
  ];
}
