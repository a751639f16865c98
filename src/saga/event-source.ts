/**
 * The option `on` of a saga, and the events that start its runs. Nodes start them (`node/events/`,
 * design/sagas.md#events).
 *
 * saga-event/bounded-depth. A run whose event ends a chain of more than `maxDepth` runs is parked before its first
 *     step. So a saga that triggers itself through `ctx.sql` or the file API stops, and no event is dropped.
 */
import { checkKnownOptions } from "../base/known-options.ts";
import { DEPTH_MAX } from "./chain-depth.ts";
import { invalid } from "./failure.ts";
import { checkName } from "./names.ts";

export type TableEventType = "insert" | "update" | "delete" | "truncate";
export type FileEventType = "created" | "deleted" | "modified" | "version-deleted";

const tableEventTypes: readonly TableEventType[] = ["insert", "update", "delete", "truncate"];
const fileEventTypes: readonly FileEventType[] = ["created", "deleted", "modified", "version-deleted"];

export interface EventLimits {
  /** The longest chain of runs in which each has caused the next one's event. Default 16. */
  readonly maxDepth?: number;
  /** Further events wait in the subscription's backlog. Default 1,000. */
  readonly maxRunsPerSecond?: number;
  /** The queue in which the runs wait. A worker must declare it in `openEngine(…, { queues })`. */
  readonly queue?: string;
  /**
   * A run starts when its row or file has had no event for this many milliseconds, or after ten times as long. It gets
   * only the last event. Default: each event starts a run immediately.
   */
  readonly debounceMs?: number;
}

export interface TableSource extends EventLimits {
  /** As in SQL: `orders`, `shop."Orders"`. */
  readonly table: string;
  /** Default `althing`. */
  readonly database?: string;
  /** Default: `insert`, `update` and `delete`. */
  readonly events?: readonly TableEventType[];
  /** The key of a run is the value of this column, such as a tenant. Default, and for NULL: the primary key. */
  readonly key?: { readonly column: string };
}

export interface BucketSource extends EventLimits {
  readonly bucket: string;
  /** Only keys that begin with it. */
  readonly prefix?: string;
  /** Only keys that end with it. */
  readonly suffix?: string;
  /** Default: `created` and `deleted`. */
  readonly events?: readonly FileEventType[];
  /** The key of a run is this many folders after `prefix`, such as `acme` in `acme/1.pdf`. Default: the file's key. */
  readonly key?: { readonly folders: number };
}

export type EventSource = TableSource | BucketSource;

export interface CommittedEvent {
  /** The commit time in milliseconds since 1970, by the cluster's clock. */
  readonly committedMs: number;
  /** 1, or one more than the depth of the run whose step has caused the event. */
  readonly depth: number;
}

/** The input of a run that a row's change has started. The type of `Row` is not validated. */
export interface TableEvent<Row = Record<string, unknown>> extends CommittedEvent {
  readonly type: TableEventType;
  readonly schema: string;
  /** For a partitioned table, the partition. */
  readonly table: string;
  /** The columns of the primary key, after the change. Empty if there is none. */
  readonly key: Partial<Row>;
  /** After an insert or update. Null for other events, and if `tooLarge`. */
  readonly new: Row | null;
  /** Before an update or delete. Null for other events, and if `tooLarge`. */
  readonly old: Row | null;
  /** The rows do not fit into a run's input. Read the row by its key. */
  readonly tooLarge?: true;
}

/** The input of a run that a file's change has started. */
export interface FileEvent extends CommittedEvent {
  readonly type: FileEventType;
  /** The kind of request: `put`, `multipart`, `copy`, `rename`, `close`, `delete`, `lifecycle`, … */
  readonly cause: string;
  readonly bucket: string;
  readonly key: string;
  /** `bucket/key`, as the file API takes it. */
  readonly path: string;
  /** In bytes. 0 for a delete marker. */
  readonly size: number;
  readonly etag: string;
  readonly contentType?: string | undefined;
  /** Absent if the bucket never had versioning. */
  readonly versionId?: string | null | undefined;
}

/** An `EventSource` with its defaults. */
export type ResolvedSource =
  | (Required<Omit<TableSource, "maxDepth" | FlowOption>> & Pick<TableSource, FlowOption>)
  | (Required<Omit<BucketSource, "maxDepth" | FlowOption>> & Pick<BucketSource, FlowOption>);

type FlowOption = "queue" | "key" | "debounceMs";

/** A dispatcher of cluster version 2 would ignore these options. */
export const hasFlowControl = ({ queue, key, debounceMs }: ResolvedSource): boolean =>
  (queue ?? key ?? debounceMs) !== undefined;

/** What an engine asks of a node when it opens. */
export interface SubscribeRequest {
  readonly namespace: string;
  readonly saga: string;
  readonly version: number;
  readonly source: ResolvedSource;
}

export interface Subscribed {
  /** The backlog has exceeded its limit, so no run starts. */
  readonly hasOverflowed: boolean;
}

const RUNS_PER_SECOND = 1_000;
const TEXT_MAX = 1_024;
const DEBOUNCE_MS_MAX = 7 * 86_400_000;

/** Fails with AlthingError REQUEST_INVALID. */
export function resolvedSource(doing: string, on: EventSource): ResolvedSource {
  if (typeof on !== "object" || on === null || "table" in on === "bucket" in on)
    throw invalid(doing, "on must have either a table or a bucket");
  const own = "table" in on ? ["table", "database"] : ["bucket", "prefix", "suffix"];
  checkKnownOptions(`${doing}: on`, on, [
    ...own,
    "events",
    "maxDepth",
    "maxRunsPerSecond",
    "queue",
    "key",
    "debounceMs",
  ]);
  const { maxDepth = DEPTH_MAX, maxRunsPerSecond = RUNS_PER_SECOND } = on;
  if (!Number.isSafeInteger(maxDepth) || maxDepth < 1) throw invalid(doing, "on.maxDepth must be an integer from 1");
  if (!Number.isSafeInteger(maxRunsPerSecond) || maxRunsPerSecond < 1)
    throw invalid(doing, "on.maxRunsPerSecond must be an integer from 1");
  const text = (name: string, value: unknown, lengthMin: number): string => {
    const isText = typeof value === "string" && value.isWellFormed() && !value.includes("\0");
    if (isText && value.length >= lengthMin && value.length <= TEXT_MAX) return value;
    throw invalid(doing, `on.${name} must be a string of ${lengthMin} to ${TEXT_MAX} characters`);
  };
  const typesOf = <T>(given: readonly T[], all: readonly T[]): readonly T[] => {
    if (given?.length > 0 && given.every?.((type) => all.includes(type))) return all.filter((it) => given.includes(it));
    throw invalid(doing, `on.events must be a list of ${all.join(", ")}`);
  };
  const flow = flowOf(doing, on);
  const keyField = "table" in on ? "column" : "folders";
  if (on.key !== undefined && (typeof on.key !== "object" || on.key === null))
    throw invalid(
      doing,
      `a node computes the key, so on.key must be { ${keyField}: ${"table" in on ? '"tenant"' : 1} } or similar`,
    );
  if (on.key !== undefined) checkKnownOptions(`${doing}: on.key`, on.key, [keyField]);
  if ("table" in on) {
    const { table, database = "althing", events = ["insert", "update", "delete"] } = on;
    const names = { table: text("table", table, 1), database: text("database", database, 1) };
    const key = on.key && { key: { column: text("key.column", on.key.column, 1) } };
    return { ...names, events: typesOf(events, tableEventTypes), maxRunsPerSecond, ...flow, ...key };
  }
  const { bucket, prefix = "", suffix = "", events = ["created", "deleted"] } = on;
  if (text("bucket", bucket, 1).includes("/"))
    throw invalid(doing, "on.bucket has no /; put the folder into on.prefix");
  const filter = { prefix: text("prefix", prefix, 0), suffix: text("suffix", suffix, 0) };
  if (on.key !== undefined && (!Number.isSafeInteger(on.key.folders) || on.key.folders < 1))
    throw invalid(doing, "on.key.folders must be an integer from 1");
  const key = on.key && { key: { folders: on.key.folders } };
  return { bucket, ...filter, events: typesOf(events, fileEventTypes), maxRunsPerSecond, ...flow, ...key };
}

function flowOf(doing: string, { queue, debounceMs }: EventLimits): Pick<EventLimits, "queue" | "debounceMs"> {
  if (queue !== undefined) checkName(doing, queue, "on.queue");
  if (debounceMs !== undefined && (!Number.isSafeInteger(debounceMs) || debounceMs < 1 || debounceMs > DEBOUNCE_MS_MAX))
    throw invalid(doing, `on.debounceMs must be an integer from 1 to ${DEBOUNCE_MS_MAX}`);
  return { ...(queue !== undefined && { queue }), ...(debounceMs !== undefined && { debounceMs }) };
}
