/**
 * Starts the runs for a page of a saga's events.
 *
 * event-run/exactly-once. One transaction starts the runs and acknowledges their entries. It does nothing if another
 *     dispatcher has acknowledged them.
 * event-run/key-order. The runs of one row or file have the same key, and are started in commit order. So they execute
 *     one at a time, in that order, unless a queue allows several runs of a key.
 */
import { assert } from "../../base/assert.ts";
import type { ChangeLogs, LogEntry, LogPage } from "../../database/changes/change-logs.ts";
import type { Database } from "../../database/database.ts";
import type { RunPorts } from "../../database/transaction-runner.ts";
import type { ObjectEncryption } from "../../fs/encryption/object-encryption.ts";
import { decodeObjectEvent } from "../../fs/objects/object-events.ts";
import type { FileEvent, ResolvedSource, TableEvent } from "../../saga/event-source.ts";
import { depthAfter } from "../../saga/chain-depth.ts";
import { LATEST_VERSION, type RunHeader } from "../../saga/journal.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import { PAYLOAD_CHARS_MAX } from "../../saga/journals/journal-rules.ts";
import { startIn } from "../../saga/journals/run-writes.ts";
import { encodePayload } from "../../saga/payload.ts";
import {
  type ChangedTable,
  orderingKey,
  rowAsJson,
  type TableChanges,
  type TextRow,
} from "../../sql/contract/table-changes.ts";
import { EventDebouncer } from "./event-debouncer.ts";
import type { SagaSubscription } from "./subscription-rows.ts";

export interface EventRunsOptions {
  readonly database: Database;
  readonly logs: ChangeLogs;
  readonly ports: RunPorts;
  readonly encryption: Pick<ObjectEncryption, "withEtag">;
}

interface Start {
  readonly input: string | undefined;
  /** The row or the file. Undefined: the row has no primary key. */
  readonly item: string | undefined;
  /** From `on.key`. Default: the item. */
  readonly key: string | undefined;
  readonly depth: number;
}

type SourceOf<Field extends string> = Extract<ResolvedSource, Readonly<Record<Field, string>>>;

/** A transaction ends with the entry that reaches this number. */
const BATCH_RUNS = 200;
/** Longer keys are cut, which only orders more runs than necessary. */
const KEY_CHARS_MAX = 1_024;

export class EventRuns {
  readonly #options: EventRunsOptions;
  readonly #journals = new Map<string, DatabaseJournal>();
  readonly #debouncer = new EventDebouncer();

  constructor(options: EventRunsOptions) {
    this.#options = options;
  }

  /**
   * Processes the first entries of the page, and resolves with the number of their events. `decoded` has
   * the contents of each entry if the source is a table.
   */
  async start(
    subscription: SagaSubscription,
    { from, entries }: LogPage,
    decoded: readonly TableChanges[],
  ): Promise<number> {
    const { database, logs } = this.#options;
    const { namespace, log, source } = subscription;
    const starts: Start[] = [];
    let end = from;
    for (const [i, entry] of entries.entries()) {
      if (starts.length >= Math.min(BATCH_RUNS, source.maxRunsPerSecond)) break;
      if ("table" in source) starts.push(...tableStarts(entry, decoded[i], source));
      else starts.push(await this.#fileStart(entry, source));
      end = entry.position;
    }
    const journal = this.#journals.get(namespace) ?? new DatabaseJournal(database, undefined, namespace);
    this.#journals.set(namespace, journal);
    const { debounceMs } = source;
    const runs = (debounceMs === undefined ? starts : lastOfEachItem(starts)).map((start, i) => ({
      item: start.item === undefined ? undefined : `${log} ${start.item}`,
      header: this.#headerOf(subscription, start, i),
    }));
    const byKey = Map.groupBy(runs, ({ header }) => header.key ?? header.id);
    const debounced = new Map<string, RunHeader>();
    const count = await database.transaction(async (tx) => {
      debounced.clear();
      if (!(await logs.acknowledge(tx, log, { from, end }))) return 0; // event-run/exactly-once
      const rows = journal.within(tx);
      const startAll = async (ofKey: typeof runs): Promise<void> => {
        for (const { item, header } of ofKey) {
          if (debounceMs === undefined || item === undefined)
            await startIn(rows, header, true); // event-run/key-order
          else debounced.set(item, await this.#debouncer.start(rows, item, header, debounceMs));
        }
      };
      await Promise.all([...byKey.values()].map(startAll));
      return starts.length;
    });
    this.#debouncer.committed(debounced, this.#options.ports.clock.wallMs());
    return count;
  }

  /** Ids begin with the time and the position in the batch, so that listings show the runs in order. */
  #headerOf(
    { saga, user, source }: SagaSubscription,
    { input, item, key = item, depth }: Start,
    index: number,
  ): RunHeader {
    const { queue, debounceMs } = source;
    const { clock, random } = this.#options.ports;
    const createdMs = clock.wallMs();
    const time = Math.floor(createdMs).toString(16).padStart(11, "0") + index.toString(16).padStart(3, "0");
    return {
      id: `event-${time}${(random.bytes(8)).toHex()}-${depth}`, // saga-event/bounded-depth
      ...{ saga, version: LATEST_VERSION, isUnchecked: true, input, createdMs, seed: random.bytes(12).toHex() },
      ...(key !== undefined && { key: key.slice(0, KEY_CHARS_MAX).toWellFormed() }),
      ...(queue !== undefined && { queue }),
      ...(debounceMs !== undefined && { startMs: Math.ceil(createdMs + debounceMs) }),
      ...(user !== "" && { startedBy: user }),
    };
  }

  async #fileStart({ bytes, position }: LogEntry, { bucket, prefix, key }: SourceOf<"bucket">): Promise<Start> {
    const { origin, isDeleteMarker: _, ...stored } = await this.#options.encryption.withEtag(decodeObjectEvent(bytes));
    const depth = depthAfter(origin);
    const committedMs = Math.floor(position.at / 1_000);
    const event: FileEvent = { ...stored, bucket, path: `${bucket}/${stored.key}`, committedMs, depth };
    const folders =
      key && stored.key.slice(prefix.length).replace(/^\//, "").split("/").slice(0, -1).slice(0, key.folders).join("/");
    return { input: encodePayload(event), item: stored.key, key: folders === "" ? undefined : folders, depth };
  }
}

function lastOfEachItem(starts: readonly Start[]): readonly Start[] {
  const last = new Map(starts.map((start) => [start.item, start]));
  return starts.filter((start) => start.item === undefined || last.get(start.item) === start);
}

function tableStarts(
  { position }: LogEntry,
  decoded: TableChanges | undefined,
  { events: types, key: keyOption }: SourceOf<"table">,
): readonly Start[] {
  assert(decoded !== undefined, "every entry of a table is decoded");
  const { table, changes, origin } = decoded;
  const depth = depthAfter(origin);
  const common = { schema: table.schema, table: table.name, committedMs: Math.floor(position.at / 1_000), depth };
  const { columns, primaryKey } = table;
  const keyColumns: ChangedTable = { ...table, columns: primaryKey.flatMap((at) => columns[at] ?? []) };
  const keyAt = columns.findIndex(({ name }) => name === keyOption?.column);
  const json = (row: TextRow | undefined) => (row === undefined ? null : rowAsJson(table, row));
  return changes
    .filter(({ type }) => types.includes(type))
    .map((change) => {
      const [before, after] = ["old" in change ? change.old : undefined, "new" in change ? change.new : undefined];
      const row = after ?? before;
      const values = row === undefined ? [] : primaryKey.map((at) => row[at] ?? null);
      const key = values.length === 0 ? {} : rowAsJson(keyColumns, values);
      const bare: TableEvent = { type: change.type, ...common, key, new: null, old: null };
      const chars = [...(before ?? []), ...(after ?? [])].reduce((sum, text) => sum + (text?.length ?? 0), 0);
      const whole = chars > PAYLOAD_CHARS_MAX ? undefined : inputOf({ ...bare, new: json(after), old: json(before) });
      const input = whole ?? inputOf({ ...bare, tooLarge: true }) ?? inputOf({ ...bare, key: {}, tooLarge: true });
      const item = values.length === 0 ? undefined : orderingKey(keyColumns, values);
      const value = keyAt < 0 ? undefined : (row?.[keyAt] ?? undefined);
      return { input, item, key: value === "" ? undefined : value, depth };
    });
}

/** Undefined: the event is too long, or a JSON value in it is nested too deeply. */
function inputOf(event: TableEvent): string | undefined {
  try {
    const text = encodePayload(event) ?? "";
    return text.length <= PAYLOAD_CHARS_MAX ? text : undefined;
  } catch (error) {
    if (error instanceof TypeError || error instanceof RangeError) return undefined;
    throw error;
  }
}
