/** The state of one running routine, and the stack of these in a session. */
import { BoundedMap } from "../../base/bounded-map.ts";
import type { CacheSlot } from "../budget/charged-cache.ts";
import type { CatalogVersion } from "../catalog/catalog-version.ts";
import type { Routine } from "../catalog/routine.ts";
import { beforeNestedStatement } from "../execution/nested-effects.ts";
import type { SessionContext, SessionExecution } from "../execution/session-context.ts";
import { awaited, type Coroutine, type MaybePromise } from "../maybe-promise.ts";
import { hasReadFiles } from "../query/bind/file-scans.ts";
import type { PlanContext } from "../query/query-plan.ts";
import { bytesOf, Runtime } from "../query/run/runtime.ts";
import { notSupported, SqlError } from "../sql-error.ts";
import type { SessionSettings } from "../state/settings.ts";
import type { TransactionBlock } from "../state/transaction-block.ts";
import { stopProgram } from "../storage/point-reads.ts";
import type { SqlValue } from "../values/sql-value.ts";
import { Subtransactions } from "./subtransactions.ts";

/** The catalog version, search path and privileges that plans depend on. Sessions share one object for equal ones. */
export interface PlanScope {
  readonly catalog: CatalogVersion;
  /** Compiled routines by their call or their trigger's relation, and then by a further key. */
  readonly programs: WeakMap<object, Map<string, CacheSlot<Program>>>;
}

/** A compiled body. It holds no state of a call. */
export interface Program {
  /** Sets `frame.result`, or adds to `frame.rows`. `frame.slots` has the input arguments. */
  run(frame: Frame): MaybePromise<unknown>;
  /** The frame's line in the CONTEXT of an error. */
  context(frame: Frame): string;
}

export interface QueryLoop {
  /** The relations that its query reads. */
  readonly reads: readonly number[];
  /** Reads the remaining rows, before the transaction ends. */
  readRest(): Coroutine<void>;
}

const SCOPES_MAX = 64;
const scopes = new WeakMap<CatalogVersion, BoundedMap<PlanScope>>();

export class CallStack {
  readonly session: SessionContext;
  readonly subtransactions: Subtransactions;
  top: Frame | undefined;
  /** The number of COMMIT and ROLLBACK statements that routines have run, and of unnamed cursors. */
  transactionsEnded = 0;
  unnamedCursors = 0;
  /** The running FOR loops whose query is open. */
  readonly loops: Set<QueryLoop> = new Set();
  /** The cursor names of all running FOR loops over queries, also after a COMMIT. */
  readonly pinned: string[] = [];
  /** An execution for expressions that call functions. It is reused until it has read something. */
  #spare: SessionExecution | undefined;
  #last: { readonly scope: PlanScope; readonly settings: SessionSettings; readonly authority: object } | undefined;

  constructor(session: SessionContext) {
    this.session = session;
    this.subtransactions = new Subtransactions(session);
  }

  scopeOf(catalog: CatalogVersion): PlanScope {
    const { settings, roles } = this.session;
    const { authority } = roles;
    const last = this.#last;
    if (last?.scope.catalog === catalog && last.settings === settings && last.authority === authority)
      return last.scope;
    const known = scopes.getOrInsertComputed(catalog, () => new BoundedMap(SCOPES_MAX));
    const key = authority.key + JSON.stringify(roles.path) + settings.get("plpgsql.variable_conflict");
    const scope = known.get(key) ?? known.put(key, { catalog, programs: new WeakMap() });
    this.#last = { scope, settings, authority };
    return scope;
  }

  spare(block: TransactionBlock, catalog: CatalogVersion): SessionExecution {
    const { roles, runner } = this.session;
    const known = this.#spare?.path === roles.path ? this.#spare : undefined;
    const isUnused = known !== undefined && !known.statement.hasSnapshot && !hasReadFiles(known.statement);
    if (isUnused && known.block === block && known.catalog === catalog) return known;
    return (this.#spare = { ...runner.setup.execution(block, catalog, []), isExpression: true });
  }

  /** A DDL statement has its own draft of the catalog, which would overwrite the changes of another one inside it. */
  checkNotInDdl(): void {
    for (let frame = this.top; frame !== undefined; frame = frame.parent)
      if (frame.options.caller?.sequences !== undefined) throw notSupported("DDL in a function that DDL calls");
  }

  enter(frame: Frame): void {
    this.top = frame;
  }

  leave(frame: Frame): Frame {
    if (frame.heldBytes > 0) this.session.budget.release(frame.heldBytes);
    this.top = frame.parent;
    if (this.top === undefined) this.#spare = undefined;
    return frame;
  }
}

/** A statement of a body, as the CONTEXT of an error names it: `line 3 at RAISE`. */
export type Place = string;

export interface FrameOptions {
  /** undefined for DO and CALL. */
  readonly caller: SessionExecution | undefined;
  /** STABLE or IMMUTABLE: its queries use the caller's snapshot. */
  readonly isReadOnly: boolean;
  /** COMMIT and ROLLBACK are allowed. */
  readonly mayEndTransaction: boolean;
}

export class Frame {
  readonly stack: CallStack;
  readonly parent: Frame | undefined;
  readonly depth: number;
  readonly options: FrameOptions;
  slots: SqlValue[];
  program: Program | undefined;
  place: Place = "";
  /** The context line of the SQL that it is running. */
  statementContext: string | undefined;
  /** `refresh` updates these three. */
  scope: PlanScope;
  execution: SessionExecution;
  #runtime: Runtime | undefined;
  result: SqlValue = null;
  /** The result of a set-returning function. */
  rows: SqlValue[] | undefined;
  heldBytes = 0;
  rowCount = 0;
  /** The error that an exception handler is handling. */
  handled: { readonly error: SqlError; readonly place: Place } | undefined;
  isTrigger = false;
  /** Undefined: it runs a DO block. */
  routine: Routine | undefined;
  #hasPreparedCaller = false;
  #hasCallerFailed = false;

  constructor(stack: CallStack, options: FrameOptions, slots: SqlValue[]) {
    this.stack = stack;
    this.parent = stack.top;
    this.depth = (stack.top?.depth ?? 0) + 1;
    this.options = options;
    this.slots = slots;
    this.scope = stack.scopeOf(this.#catalog());
    this.execution = this.#execution(options.caller);
  }

  get block(): TransactionBlock {
    return this.options.caller?.block ?? this.stack.session.begin();
  }

  /** For expressions. Each frame has its own, because it holds intermediate values. */
  get runtime(): Runtime {
    return (this.#runtime ??= new Runtime(this.execution));
  }

  get context(): PlanContext {
    return this.stack.session.runner.setup.context(this.block, this.scope.catalog, []);
  }

  #catalog(): CatalogVersion {
    const { caller, isReadOnly } = this.options;
    const known = isReadOnly ? undefined : this.stack.session.runner.setup.knownCatalog(this.block);
    // The session creates every execution with a version, and DO and CALL load one first.
    return (known ?? caller?.catalog) as CatalogVersion;
  }

  #execution(known: SessionExecution | undefined): SessionExecution {
    const { block, scope, stack } = this;
    const { roles, runner } = stack.session;
    const isCurrent = known?.block === block && known.catalog === scope.catalog;
    if (isCurrent && known.path === roles.path) return known;
    const { caller, isReadOnly } = this.options;
    if (!isReadOnly || caller === undefined) return this.#spare();
    const { environment, path } = runner.setup.execution(block, scope.catalog, [], caller.statement);
    return { ...caller, environment, path };
  }

  #spare(): SessionExecution {
    const { catalog } = this.scope;
    return this.options.caller?.nested?.forExpressions(catalog) ?? this.stack.spare(this.block, catalog);
  }

  /** point/no-effects. Call it before a step that only the general executor can run. */
  leaveProgram(): void {
    if (this.options.caller?.nested !== undefined) stopProgram();
  }

  /** Call after anything that may have changed the catalog, the settings or the transaction. */
  refresh(): void {
    this.scope = this.stack.scopeOf(this.#catalog());
    const execution = this.#execution(this.execution);
    if (execution !== this.execution) [this.execution, this.#runtime] = [execution, undefined];
  }

  /** The runtime for an expression that calls functions. In a volatile routine they read at a new snapshot. */
  callingRuntime(): Runtime {
    if (this.options.isReadOnly) return this.runtime;
    const execution = this.#spare();
    if (execution !== this.execution) [this.execution, this.#runtime] = [execution, undefined];
    return this.runtime;
  }

  /** routines/caller-first, for the callers of this frame and of those below it. */
  *prepareCallers(): Coroutine<void> {
    for (const frame of framesFrom(this)) {
      if (frame.#hasPreparedCaller) return;
      frame.#hasPreparedCaller = true;
      const { caller } = frame.options;
      if (caller === undefined || caller.isExpression === true) continue;
      // Stable routines run as a part of their caller's statement. Only the outermost execution knows its tables.
      const inside: Frame[] = [];
      for (const one of framesFrom(frame)) {
        if (one.options.caller?.statement !== caller.statement) break;
        inside.push(one);
      }
      const outermost = inside.findLast(({ options }) => options.caller?.isExpression !== true)?.options.caller;
      try {
        yield* awaited(beforeNestedStatement(outermost ?? caller));
      } catch (error) {
        for (const one of inside) one.#hasCallerFailed = true;
        throw error;
      }
    }
  }

  /** Whether the writes of a statement around this frame have failed. No handler inside it may catch that error. */
  get isInFailedStatement(): boolean {
    for (const frame of framesFrom(this)) if (frame.#hasCallerFailed) return true;
    return false;
  }

  /** Counts work. Returns a promise if the routine has to yield to the event loop. Fails with 57014. */
  spend(work: number): Promise<void> | undefined {
    const { session } = this.stack;
    const { budget } = session;
    budget.spend(work);
    if (!budget.isDue) return undefined;
    this.leaveProgram();
    session.check();
    return budget.pause();
  }

  /** Adds a row to the result of a set-returning function. Fails with 53200. */
  emit(value: SqlValue): void {
    this.hold(bytesOf([value]));
    (this.rows ??= []).push(value);
  }

  /** Charges memory until the call ends. Fails with 53200. */
  hold(bytes: number): void {
    this.stack.session.budget.hold(bytes);
    this.heldBytes += bytes;
  }

  /** The context of this frame and those below it, innermost first. */
  callStack(): string {
    const lines: (string | undefined)[] = [];
    for (const frame of framesFrom(this))
      lines.push(frame === this ? undefined : frame.statementContext, frame.program?.context(frame));
    return lines.filter((line) => line !== undefined).join("\n");
  }
}

/** The frame and those below it, innermost first. */
function* framesFrom(top: Frame): Generator<Frame> {
  for (let frame: Frame | undefined = top; frame !== undefined; frame = frame.parent) yield frame;
}

/** Adds a line to the CONTEXT of an SQL error. */
export function withContext(error: unknown, line: string | undefined): unknown {
  if (!(error instanceof SqlError) || line === undefined) return error;
  const { where } = error.fields;
  if (where !== undefined && where.length > CONTEXT_LENGTH_MAX) return error;
  return new SqlError(error.sqlState, error.message, {
    ...error.fields,
    where: where === undefined ? line : `${where}\n${line}`,
  });
}

const CONTEXT_LENGTH_MAX = 16 * 1024;
