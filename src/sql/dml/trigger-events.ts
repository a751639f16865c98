/**
 * The AFTER triggers that a statement has queued, and its transition tables. `execution/after-triggers.ts` fires them.
 * Source  PostgreSQL 15, section 39.1 of its documentation, for the order.
 */
import { ByteWriter } from "../../base/bytes.ts";
import type { Ownership } from "../catalog/acl.ts";
import type { Table, View } from "../catalog/relation.ts";
import type { Trigger, TriggerOperation } from "../catalog/trigger.ts";
import { RowFormat } from "../query/run/row-file.ts";
import { bytesOf } from "../query/run/runtime.ts";
import type { SpillFile } from "../storage/spill-files.ts";
import type { SqlEnvironment } from "../values/sql-environment.ts";
import type { SqlRow } from "../values/sql-row.ts";
import { requireType } from "../values/sql-type.ts";

/** Triggers that fire together. Most rows of a statement share one instance. */
export interface Firing {
  readonly relation: Table | View;
  readonly operation: TriggerOperation;
  readonly triggers: readonly Trigger[];
}

export interface TriggerEvent {
  readonly firing: Firing;
  readonly old?: SqlRow | undefined;
  readonly new?: SqlRow | undefined;
}

/** One operation of a statement on one relation. The rows are set if a trigger has such a transition table. */
export interface StatementEvent {
  firing: Firing;
  readonly oldRows: SqlRow[] | undefined;
  readonly newRows: SqlRow[] | undefined;
}

interface SpilledRows {
  readonly chunk: number;
  readonly format: RowFormat;
}

/** Events whose rows are in a temporary file, each as the old row followed by the new one. */
interface SpilledEvents {
  readonly file: SpillFile;
  readonly parts: ReadonlyMap<Firing["relation"], SpilledRows>;
  readonly firings: readonly Firing[];
}

/** The approximate memory of an event besides its rows, and of a spilled one. */
const EVENT_BYTES = 60;
const SPILLED_EVENT_BYTES = 8;

export const bytesOfEvent = (event: TriggerEvent): number =>
  EVENT_BYTES + bytesOf(event.old ?? []) + bytesOf(event.new ?? []);

const keyOf = ({ relation, operation }: Omit<Firing, "triggers">): string => `${relation.oid} ${operation}`;

export class TriggerEvents {
  readonly #environment: SqlEnvironment;
  readonly #statements = new Map<string, StatementEvent>();
  readonly #earlier: (SpilledEvents | readonly TriggerEvent[])[] = [];
  #rows: TriggerEvent[] = [];
  /** The memory of `#rows`, and that of everything else. */
  #rowBytes = 0;
  #keptBytes = 0;

  constructor(environment: SqlEnvironment) {
    this.#environment = environment;
  }

  get statements(): Iterable<StatementEvent> {
    return this.#statements.values();
  }

  /** The row-level events since the last `spill` or `merge`. */
  get recentRows(): readonly TriggerEvent[] {
    return this.#rows;
  }

  statement(of: Omit<Firing, "triggers">): StatementEvent | undefined {
    return this.#statements.get(keyOf(of));
  }

  addStatement(event: StatementEvent): void {
    this.#statements.set(keyOf(event.firing), event);
  }

  /** Adds a row to a transition table. These stay in memory. Fails with 53200. */
  capture(table: SqlRow[] | undefined, row: SqlRow | undefined): void {
    if (table === undefined || row === undefined) return;
    table.push(row);
    this.#environment.budget.checkCapacity((this.#keptBytes += bytesOf(row)));
  }

  /** Returns the memory of the events that `spill` would move. */
  addRow(event: TriggerEvent): number {
    this.#rows.push(event);
    return (this.#rowBytes += bytesOfEvent(event));
  }

  /** Keeps the order across relations too: a row leaves one partition before it enters another. */
  async spill(file: SpillFile): Promise<void> {
    const { types, budget } = this.#environment;
    const rows = this.#rows;
    [this.#rows, this.#rowBytes] = [[], 0];
    budget.checkCapacity((this.#keptBytes += SPILLED_EVENT_BYTES * rows.length));
    const parts = new Map<Firing["relation"], SpilledRows>();
    for (const [relation, events] of Map.groupBy(rows, ({ firing }) => firing.relation)) {
      const { columns } = relation;
      const columnTypes = columns.map(({ type }) => requireType(types, type));
      const [format, out] = [new RowFormat([...columnTypes, ...columnTypes], types), new ByteWriter()];
      const nulls = columns.map(() => null);
      for (const event of events) format.write(out, [...(event.old ?? nulls), ...(event.new ?? nulls)]);
      parts.set(relation, { chunk: await file.append(out.finish()), format });
    }
    this.#earlier.push({ file, parts, firings: rows.map(({ firing }) => firing) });
  }

  /** Adds the events of another referential action. As in PostgreSQL, their statement-level triggers fire once. */
  merge(other: TriggerEvents): void {
    this.#earlier.push(this.#rows, ...other.#earlier);
    this.#rows = other.#rows;
    this.#environment.budget.checkCapacity((this.#keptBytes += other.#keptBytes + other.#rowBytes));
    for (const event of other.statements) {
      const own = this.statement(event.firing);
      if (own === undefined) this.addStatement(event);
      for (const row of event.oldRows ?? []) own?.oldRows?.push(row);
      for (const row of event.newRows ?? []) own?.newRows?.push(row);
    }
  }

  /**
   * Leaves the statement-level triggers of an operation to `next` if that continues it, as a cascade in one table does.
   */
  postponeTo(next: TriggerEvents): void {
    for (const [key, own] of this.#statements) {
      const later = next.#statements.get(key);
      if (later === undefined) continue;
      const oldRows = own.oldRows?.concat(later.oldRows ?? []);
      const newRows = own.newRows?.concat(later.newRows ?? []);
      next.#statements.set(key, { firing: own.firing, oldRows, newRows });
      this.#statements.set(key, { firing: { ...own.firing, triggers: [] }, oldRows, newRows });
    }
  }

  /** The row-level events, and then the statement-level ones. */
  async *chunks(): AsyncGenerator<readonly TriggerEvent[], void> {
    for (const part of this.#earlier) yield "file" in part ? await readEvents(part) : part;
    yield [...this.#rows, ...this.statements];
  }
}

async function readEvents({ file, parts, firings }: SpilledEvents): Promise<readonly TriggerEvent[]> {
  const rows = new Map<Firing["relation"], Iterator<SqlRow, undefined>>();
  for (const [relation, { chunk, format }] of parts)
    rows.set(relation, format.readRows(await file.read(chunk), Number.POSITIVE_INFINITY).rows.values());
  return firings.map((firing) => {
    const row = rows.get(firing.relation)?.next().value ?? [];
    return {
      firing,
      old: firing.operation === "INSERT" ? undefined : row.slice(0, row.length / 2),
      new: firing.operation === "DELETE" ? undefined : row.slice(row.length / 2),
    };
  });
}

/** The current user of a statement, and its `search_path`. */
export interface TriggerCaller extends Ownership {
  readonly searchPath: string;
}

export interface DeferredBatch {
  readonly events: readonly TriggerEvent[];
  readonly caller: TriggerCaller;
}

/** The events of deferred constraint triggers, newest first. Immutable, so a savepoint can keep them. */
export interface DeferredEvents extends DeferredBatch {
  readonly earlier: DeferredEvents | undefined;
  /** The memory of all of them. */
  readonly bytes: number;
}

const isSameCaller = (a: TriggerCaller, b: TriggerCaller): boolean =>
  a.owner === b.owner && a.ownerSerial === b.ownerSerial && a.searchPath === b.searchPath;

/** Oldest first. Consecutive events of one caller are in one batch. */
export function listDeferred(deferred: DeferredEvents | undefined): readonly DeferredBatch[] {
  const batches: { readonly caller: TriggerCaller; readonly parts: (readonly TriggerEvent[])[] }[] = [];
  for (let part = deferred; part !== undefined; part = part.earlier) {
    const last = batches.at(-1);
    if (last !== undefined && isSameCaller(last.caller, part.caller)) last.parts.push(part.events);
    else batches.push({ caller: part.caller, parts: [part.events] });
  }
  return batches.reverse().map(({ caller, parts }) => ({ caller, events: parts.reverse().flat() }));
}
