/**
 * Serves the watchers of one large revision, such as a deletion of 100,000 keys, in slices (watch/large-revision).
 * Watchers that want the same events share one list, so that it is built and encoded once.
 */
import { hasCode } from "../../base/errors.ts";
import { INSPECT_UNITS, ROW_UNITS, type SliceMeter, type Steps } from "../../base/slices.ts";
import type { Event } from "../messages.ts";
import type { EtcdKeyRange } from "../store/mvcc.ts";
import { FOUND_BYTES_MAX } from "../store/range.ts";
import type { HistoryRecord } from "../store/record.ts";
import type { Store } from "../store/store.ts";
import { eventOf, previousOf, sizeOfEvent } from "./watch-response.ts";
import { WatcherIndex } from "./watcher-index.ts";

/** The options that determine a watcher's responses. */
export interface Interest {
  readonly keys: EtcdKeyRange;
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly prevKv: boolean;
  readonly fragment: boolean;
}

export interface LargeWatcher extends Interest {
  /** The first revision that it has not received. */
  next: number;
  /** The watcher is unsynced, and a job is building its response for the revision `next`. */
  hasJob: boolean;
  /** The last large revision that the watcher has reached. 0: none. */
  largeRevision: number;
}

type Parts = readonly (readonly Event[])[];

export interface LargeRevisionsPort<W> {
  /** False if the watcher is gone or cannot accept a large response now. A later job then starts over for it. */
  waits(watcher: W): boolean;
  /** Splits the events into responses. */
  partsOf(events: readonly Event[], interest: Interest): Parts;
  /** Returns the function that encodes the events for this watcher's stream. */
  prepare(watcher: W): ((events: readonly Event[], meter: SliceMeter) => Steps<void>) | undefined;
  /** `parts` undefined: the events exceed the size limit of a response. */
  serve(watcher: W, revision: number, parts: Parts | undefined): void;
  /** The revision could not be read. */
  failed(error: unknown, watchers: readonly W[]): void;
  /** A job has ended, with any outcome. */
  ended(): void;
}

/** The upper bound on the cost of sending a response that is already encoded, in units of one copied byte. */
const SENT_UNITS_MAX = 1024 * 1024;

/** Runs a job of the background lane for each large revision that watchers have reached. */
export class LargeRevisions<W extends LargeWatcher> {
  readonly #store: Store;
  readonly #port: LargeRevisionsPort<W>;

  constructor(store: Store, port: LargeRevisionsPort<W>) {
    this.#store = store;
    this.#port = port;
  }

  /** Serves the candidates whose next revision is this large one. */
  start(revision: number, candidates: readonly W[]): void {
    const [store, port] = [this.#store, this.#port];
    const reached = candidates.filter((watcher) => watcher.next === revision);
    for (const watcher of reached) watcher.largeRevision = revision;
    const watchers = reached.filter((watcher) => port.waits(watcher));
    if (watchers.length === 0) return;
    for (const watcher of watchers) watcher.hasJob = true;
    const oldest = Math.max(revision - 1, store.compactRevision);
    const { era } = store;
    const release = store.mvcc.hold(oldest); // a compaction often follows a large deletion
    // A snapshot may have replaced the state, including the pinned records, before the job's first slice.
    const steps = store.inSlices(() => this.#serveAll({ revision, oldest }, store.era === era ? watchers : []));
    store.lane.run("watch", steps, (end) => {
      release();
      const left = watchers.filter((watcher) => watcher.hasJob && watcher.next === revision);
      for (const watcher of left) watcher.hasJob = false;
      if (end.type === "failed" && !hasCode(end.error, "CLOSED")) port.failed(end.error, left);
      port.ended();
    });
  }

  *#serveAll(at: { readonly revision: number; readonly oldest: number }, watchers: readonly W[]): Steps<void> {
    for (const batch of groupWatchers(watchers)) {
      const groups = batch.filter((group) => group.watchers.some((watcher) => this.#port.waits(watcher)));
      if (groups.length > 0) yield* collectEvents(this.#store, at, groups);
      for (const group of groups) yield* this.#serve(group, at.revision);
    }
  }

  *#serve(group: WatcherGroup<W>, revision: number): Steps<void> {
    const port = this.#port;
    const { meter } = this.#store.lane;
    const { events } = group;
    group.events = []; // frees the events, because the group lives until the job ends
    const parts = events === undefined || events.length === 0 ? [] : port.partsOf(events, group);
    for (const watcher of group.watchers) {
      const prepare = port.prepare(watcher);
      if (prepare !== undefined && port.waits(watcher)) for (const part of parts) yield* prepare(part, meter);
      if (!port.waits(watcher)) continue;
      watcher.hasJob = false;
      port.serve(watcher, revision, events === undefined ? undefined : parts);
      if (meter.spend(parts.length === 0 ? INSPECT_UNITS : ROW_UNITS + Math.min(group.bytes, SENT_UNITS_MAX))) yield;
    }
  }
}

/** Watchers with the same interest, and their events. */
interface WatcherGroup<W> extends Interest {
  readonly watchers: W[];
  /** Undefined: the events exceed the size limit of a response. */
  events: Event[] | undefined;
  bytes: number;
}

/** The limit on distinct key ranges per pass over the revision: each may need a list of all its changes. */
const SPANS_MAX = 16;

/** Groups the watchers by interest, and splits the groups into the batches for which events are collected together. */
function groupWatchers<W extends Interest>(watchers: readonly W[]): readonly (readonly WatcherGroup<W>[])[] {
  const byInterest = Map.groupBy(watchers, ({ keys, puts, deletes, prevKv, fragment }) =>
    JSON.stringify([keys, puts, deletes, prevKv, fragment]),
  );
  const batches: WatcherGroup<W>[][] = [];
  let batch: WatcherGroup<W>[] = [];
  let spans = 0;
  for (const group of byInterest.values()) {
    const { keys, puts, deletes, prevKv, fragment } = group[0] as W; // a group is never empty
    if (keys.type === "span" && spans++ === SPANS_MAX) {
      batches.push(batch);
      batch = [];
      spans = 1;
    }
    batch.push({ keys, puts, deletes, prevKv, fragment, watchers: group, events: [], bytes: 0 });
  }
  return [...batches, batch];
}

/** Fills the `events` of the groups. The caller pins the history from `oldest` on (kv-mvcc/pinned-read). */
function* collectEvents<W>(
  store: Store,
  { revision, oldest }: { readonly revision: number; readonly oldest: number },
  groups: readonly WatcherGroup<W>[],
): Steps<void> {
  const index = new WatcherIndex<WatcherGroup<W>>();
  for (const group of groups) index.add(group);
  /** Returns the units of work. */
  const add = (change: HistoryRecord): number => {
    let units = ROW_UNITS;
    let plain: Event | undefined;
    let withPrevious: Event | undefined;
    index.match(change.name, (group) => {
      if (group.events === undefined || (change.tombstone ? !group.deletes : !group.puts)) return;
      const event = group.prevKv
        ? (withPrevious ??= eventOf(change, previousOf(store.mvcc, change, oldest)))
        : (plain ??= eventOf(change, undefined));
      group.events.push(event);
      group.bytes += sizeOfEvent(event);
      if (group.bytes > FOUND_BYTES_MAX) group.events = undefined;
      units += INSPECT_UNITS;
    });
    return withPrevious === undefined ? units : units + ROW_UNITS + sizeOfEvent(withPrevious);
  };
  for (let sub = 0, isCut = true; isCut;) {
    isCut = false;
    // A scan must not outlive an event-loop iteration, so each slice has its own.
    for (const change of store.changes(revision, revision, sub)) {
      sub = change.sub + 1;
      isCut = store.lane.meter.spend(add(change));
      if (isCut) break;
    }
    if (isCut) yield;
  }
}
