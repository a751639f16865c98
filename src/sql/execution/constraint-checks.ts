/**
 * Schedules the checks of foreign keys and deferrable keys, and AFTER triggers: after their statement, at SET
 * CONSTRAINTS, or at commit. The checks of a statement precede its triggers.
 * Leaves  the checks themselves to `dml/references.ts` and `dml/deferrable-keys.ts`.
 * Source  PostgreSQL's documentation: SET CONSTRAINTS.
 */

import type { RangeVar } from "@pgsql/types";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import { type Constraint, skipsReference, type Table } from "../catalog/relation.ts";
import type { TriggerConstraint } from "../catalog/trigger.ts";
import { orderedCascades } from "../dml/cascade-order.ts";
import type { ChangeWork } from "../dml/change-work.ts";
import {
  type ConstraintCheck,
  chunksOf,
  isUpdateCascade,
  type ReferenceCheck,
  spillChecks,
} from "../dml/constraint-check.ts";
import { checkKeys, type KeyContext, tryChecks } from "../dml/deferrable-keys.ts";
import { checkReferences, isDeferrableCheck } from "../dml/references.ts";
import type { TriggerEvents } from "../dml/trigger-events.ts";
import { SqlError } from "../sql-error.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { type FiringContext, fireDeferred, fireEvents, keptSnapshot } from "./after-triggers.ts";
import { CatalogOutdated, type CheckedStatement } from "./checked-statement.ts";
import type { SessionExecution } from "./session-context.ts";
import type { SessionRoles } from "./session-roles.ts";
import { afterWrites, type StatementSetup } from "./statement-setup.ts";

/** The key for ALL in `constraintModes`. No constraint has this OID. */
const ALL = 0;

type AfterWork = Pick<ChangeWork, "triggers" | "isAction" | "firedBefore">;

export class ConstraintChecks {
  /** The running referential actions. They are triggers in PostgreSQL, so `pg_trigger_depth()` counts them. */
  actionDepth = 0;
  readonly #setup: StatementSetup;
  readonly #roles: SessionRoles;
  /** Set while checks run: the checks of each referential action so far, and how many of them are new in memory. */
  #queue: (readonly ConstraintCheck[])[] | undefined;
  #queued = 0;
  /** The AFTER triggers of those actions. */
  #events: TriggerEvents | undefined;
  /** The statement that has caused them. */
  #cause: AfterWork | undefined;

  constructor(setup: StatementSetup, roles: SessionRoles) {
    this.#setup = setup;
    this.#roles = roles;
  }

  /** Runs or defers a statement's pending checks and triggers, after its rows are written. */
  async afterStatement(pending: readonly ConstraintCheck[], block: TransactionBlock, work?: AfterWork): Promise<void> {
    const checks = pending.filter((check) => isEnforced(check, block));
    const shouldDefer = (check: ConstraintCheck): boolean => isPostponed(check, block);
    let deferred = checks.filter(shouldDefer);
    const keys = deferred.filter((check) => check.type === "key");
    if (keys.length > 0) {
      block.readBeforeChecks ??= [...block.transaction.readRanges];
      const open = await tryChecks(keys, this.#keyContext(block, await this.#setup.catalog(block)));
      deferred = [...open, ...deferred.filter((check) => check.type !== "key")];
    }
    if (deferred.length > 0) {
      const all = [...block.state.deferredChecks, ...deferred];
      const deferredChecks =
        all.length > block.transaction.large.batchSizes.checks ? await this.#spill(all, block) : all;
      block.state = { ...block.state, deferredChecks };
    }
    const immediate = checks.filter((check) => !shouldDefer(check));
    await this.#check(immediate, block, work);
  }

  /**
   * Makes a statement a referential action of the one whose checks are running. Call the result before a retry: the
   * effects of its BEFORE STATEMENT triggers have been undone, so they have to fire again.
   */
  markAction(work: ChangeWork): () => void {
    work.isAction = true;
    if (this.#cause !== undefined) work.firedBefore = this.#cause.firedBefore ??= new Set();
    const count = work.firedBefore?.size ?? 0;
    return () => {
      for (const key of [...(work.firedBefore ?? [])].slice(count)) work.firedBefore?.delete(key);
    };
  }

  /** A deferred trigger may defer more work. */
  async beforeCommit(block: TransactionBlock): Promise<void> {
    const check = this.#setup.watch();
    while (block.hasDeferredWork) {
      const { deferredChecks, deferredEvents } = block.state;
      block.state = { ...block.state, deferredChecks: [], deferredEvents: undefined };
      await this.#check(deferredChecks, block);
      await fireDeferred(deferredEvents, this.#roles, { ...this.#firingContext(block), isDeferred: () => false });
      if (deferredEvents !== undefined) check();
    }
  }

  /** SET CONSTRAINTS. `names` undefined: ALL. */
  async setMode(
    block: TransactionBlock,
    names: readonly RangeVar[] | undefined,
    mode: "deferred" | "immediate",
  ): Promise<void> {
    const constraintModes = new Map(names === undefined ? [[ALL, mode]] : block.state.constraintModes);
    for (const name of names ?? []) {
      for (const { oid, isDeferrable } of this.#named(name, await this.#setup.current(block))) {
        if (isDeferrable) constraintModes.set(oid, mode);
        else if (mode === "deferred")
          throw new SqlError("42809", `constraint "${name.relname ?? ""}" is not deferrable`);
      }
    }
    const { deferredChecks } = block.state;
    block.state = { ...block.state, constraintModes };
    const shouldDefer = (check: ConstraintCheck): boolean => isDeferred(constraintOf(check), block);
    block.state = { ...block.state, deferredChecks: deferredChecks.filter(shouldDefer) };
    const immediate = deferredChecks.filter((check) => !shouldDefer(check));
    await this.#check(immediate, block);
    const { deferredEvents } = block.state;
    block.state = { ...block.state, deferredEvents: undefined };
    await fireDeferred(deferredEvents, this.#roles, this.#firingContext(block));
  }

  /** Returns all constraints with this name in the first schema that has one. */
  #named({ schemaname, relname = "" }: RangeVar, catalog: CatalogVersion): readonly TriggerConstraint[] {
    if (schemaname !== undefined && catalog.schema(schemaname) === undefined)
      throw new SqlError("3F000", `schema "${schemaname}" does not exist`);
    for (const name of schemaname === undefined ? this.#setup.path : [schemaname]) {
      const schema = catalog.schema(name)?.oid;
      const found = catalog
        .tables()
        .flatMap((table) => (table.schema === schema ? namedConstraints(table) : []))
        .filter((constraint) => constraint.name === relname);
      if (found.length > 0) return withInherited(found, catalog);
    }
    throw new SqlError("42704", `constraint "${relname}" does not exist`);
  }

  /**
   * As in PostgreSQL, the checks caused by a referential action run after the other actions. Example: deleting a shop
   * cascades to its goods and its sales. Sales also reference goods with NO ACTION, which is checked after both
   * cascades.
   */
  async #check(checks: readonly ConstraintCheck[], block: TransactionBlock, work?: AfterWork): Promise<void> {
    let events = work?.triggers;
    if (checks.length === 0 && events === undefined) return;
    if (this.#queue !== undefined && work?.isAction === true) {
      if (this.#events === undefined) this.#events = events;
      else if (events !== undefined) this.#events.merge(events);
      return await this.#enqueue(checks, this.#queue, block);
    }
    // A statement in a trigger completes its own checks and triggers before the trigger continues.
    const outer = [this.#queue, this.#queued, this.#events, this.#cause] as const;
    this.#cause = work;
    try {
      for (let round = [checks]; round.length > 0; [round, events] = [this.#queue, this.#events]) {
        [this.#queue, this.#queued, this.#events] = [[], 0, undefined];
        for (const next of round) if (next.length > 0) await this.#checkNow(next, block);
        if (events !== undefined) await this.#fire(events, block);
      }
    } finally {
      [this.#queue, this.#queued, this.#events, this.#cause] = outer;
    }
  }

  async #fire(events: TriggerEvents, block: TransactionBlock): Promise<void> {
    if (this.#events !== undefined) events.postponeTo(this.#events);
    const cause = keptSnapshot(this.#cause?.triggers) ?? keptSnapshot(events);
    const context: FiringContext = {
      ...this.#firingContext(block),
      statementOf: (it) => events.statement(it.firing),
      // The catalog is that of an execution, which has a version.
      stableExecution: cause && ((catalog) => this.#setup.execution(block, catalog as CatalogVersion, [], cause)),
    };
    try {
      for await (const chunk of events.chunks()) await fireEvents(chunk, context);
    } catch (error) {
      throw afterWrites(error);
    }
  }

  #firingContext(block: TransactionBlock): FiringContext {
    return {
      execution: async () => await this.#checkedExecution(block, await this.#setup.catalog(block)),
      plan: ({ catalog }) => this.#setup.context(block, catalog as CatalogVersion, []), // created with a version
      isDeferred: (constraint) => isDeferred(constraint, block),
    };
  }

  async #checkedExecution(block: TransactionBlock, known: CatalogVersion): Promise<SessionExecution> {
    for (let catalog = known; ; catalog = await this.#setup.current(block)) {
      const execution = this.#setup.execution(block, catalog, []);
      if (await isCurrent(execution.checked)) return execution;
    }
  }

  /** The checks of many actions are combined. Cascades of updates are ordered per statement, so they stay apart. */
  async #enqueue(
    checks: readonly ConstraintCheck[],
    queue: (readonly ConstraintCheck[])[],
    block: TransactionBlock,
  ): Promise<void> {
    queue.push(checks);
    if ((this.#queued += checks.length) <= block.transaction.large.batchSizes.checks) return;
    const from = queue.findLastIndex((list) => list.some(isUpdateCascade)) + 1;
    if (queue.length - from > 1) queue.push(await this.#spill(queue.splice(from).flat(), block));
    this.#queued = 0;
  }

  async #spill(checks: readonly ConstraintCheck[], block: TransactionBlock): Promise<readonly ConstraintCheck[]> {
    const { types } = await this.#setup.catalog(block);
    return await spillChecks(checks, block.transaction.large.files.shared, types);
  }

  /** The rows are already written, so this never causes a statement retry (sql-session/safe-retry). */
  async #checkNow(checks: readonly ConstraintCheck[], block: TransactionBlock): Promise<void> {
    const keys = checks.filter((check) => check.type === "key");
    const references = checks.filter((check) => check.type !== "key");
    try {
      let catalog = await this.#setup.catalog(block);
      if (keys.length > 0) await checkKeys(keys, this.#keyContext(block, catalog));
      for await (const chunk of this.#chunks(references, block, catalog))
        catalog = await this.#checkReferences(chunk, block, catalog);
    } catch (error) {
      throw afterWrites(error);
    }
  }

  /** As within one chunk, all actions come before the checks of children, and cascade-order/vacated-first holds. */
  async *#chunks(
    checks: readonly ReferenceCheck[],
    block: TransactionBlock,
    catalog: CatalogVersion,
  ): AsyncGenerator<readonly ReferenceCheck[], void> {
    const { types } = catalog;
    if (checks.every(({ more }) => more === undefined)) return yield* chunksOf(checks, types);
    const parents = checks.filter((check) => check.type === "parent");
    const deletions = parents.filter(({ to }) => to === undefined);
    const otherUpdates = parents.filter((check) => check.to !== undefined && !isUpdateCascade(check));
    const children = checks.filter(({ type }) => type === "child");
    yield* chunksOf(deletions, types);
    for (const cascades of Map.groupBy(parents.filter(isUpdateCascade), ({ reference }) => reference.oid).values())
      yield* orderedCascades(cascades, this.#setup.environment(block, catalog), block.transaction.large);
    yield* chunksOf(otherUpdates, types);
    yield* chunksOf(children, types);
  }

  /** Returns the catalog that it has used. */
  async #checkReferences(
    checks: readonly ReferenceCheck[],
    block: TransactionBlock,
    known: CatalogVersion,
  ): Promise<CatalogVersion> {
    for (let catalog = known; ; catalog = await this.#setup.current(block)) {
      const { environment, writes, session, checked } = this.#setup.execution(block, catalog, []);
      if (!(await isCurrent(checked))) continue;
      this.actionDepth++;
      try {
        await checkReferences(checks, { catalog, environment, session, writes });
      } finally {
        this.actionDepth--;
      }
      return catalog;
    }
  }

  /** The transaction has written the tables, so no other transaction can alter them, and any catalog version works. */
  #keyContext(block: TransactionBlock, catalog: CatalogVersion): KeyContext {
    const { work, check, pause, session } = this.#setup.execution(block, catalog, []);
    return {
      plan: this.#setup.context(block, catalog, []),
      work,
      checksMax: session.batchSizes.keyChecks,
      readRanges: [...block.transaction.readRanges],
      readBeforeChecks: block.readBeforeChecks,
      statement: (isLatest) => block.transaction.statement(isLatest && block.level !== "read-committed"),
      pause: async () => {
        check?.();
        await pause?.();
      },
    };
  }
}

const constraintOf = (check: ConstraintCheck): Constraint =>
  check.type === "key" ? check.constraint : check.reference;

export const isEnforced = (check: ConstraintCheck, { state }: TransactionBlock): boolean =>
  !("reference" in check && (state.settings.isReplica || skipsReference(check.table, check.reference)));

/** Whether a check of a statement waits for the commit. */
export const isPostponed = (check: ConstraintCheck, block: TransactionBlock): boolean =>
  (check.type === "key" ? check.isNew !== true : isDeferrableCheck(check)) && isDeferred(constraintOf(check), block);

/** Adds the copies on partitions, which may have other names. */
function withInherited(found: readonly TriggerConstraint[], catalog: CatalogVersion): readonly TriggerConstraint[] {
  const copies = catalog
    .tables()
    .flatMap(({ constraints }) => constraints.filter((it) => found.some(({ oid }) => oid === it.inheritedFrom)));
  return copies.length === 0 ? found : [...found, ...withInherited(copies, catalog)];
}

const namedConstraints = ({
  constraints,
  triggers = [],
}: Table): readonly (TriggerConstraint & { readonly name: string })[] => [
  ...constraints,
  ...triggers.flatMap(({ name, constraint }) => (constraint === undefined ? [] : { ...constraint, name })),
];

function isDeferred(
  { oid, isDeferrable, isInitiallyDeferred }: TriggerConstraint,
  { state }: TransactionBlock,
): boolean {
  if (!isDeferrable) return false;
  const mode = state.constraintModes.get(oid) ?? state.constraintModes.get(ALL);
  return mode === undefined ? isInitiallyDeferred : mode === "deferred";
}

async function isCurrent(checked: CheckedStatement): Promise<boolean> {
  try {
    await checked.check();
    return true;
  } catch (error) {
    if (error instanceof CatalogOutdated) return false;
    throw error;
  }
}
