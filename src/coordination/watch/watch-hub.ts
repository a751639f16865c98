/**
 * The watches of one node. Their events come from what this node's replica has applied.
 * Source  etcd documentation, "API guarantees", section Watch.
 *
 * watch/in-order-once. A watcher gets every change of its keys from its start revision on, in order and once. All
 *     changes of one revision come in one response, unless the watcher requested fragments.
 * watch/synced-or-unsynced. A watcher is *synced* (it has everything up to the published revision) or *unsynced*.
 *     Unsynced watchers read the history from the store in slices until they are synced. Nothing is queued for them in
 *     memory.
 * watch/slow-client-isolated. A stream with a slow client is paused, and its watchers become unsynced. Other streams
 *     are not affected. Watchers that are almost synced do not wait for watchers that have a long history to read.
 * watch/cancel-if-compacted. If the next revision of a watcher was compacted, the watcher is cancelled with the
 *     compacted revision. It never skips changes silently. While a snapshot is being installed, unsynced watchers
 *     neither catch up nor are cancelled, because an incomplete state cannot show what they missed.
 * watch/safe-progress. A progress response reports a revision only when every watcher of the stream has received
 *     everything up to it. A watcher that starts at the future revision 2000 gets no progress response "1200": after a
 *     reconnect its client would start at 1201 and get changes that it does not want (etcd issue 20221).
 * watch/bounded-progress. A progress request has seven bytes, and its response inspects every watcher of the stream. So
 *     a stream with many watchers gets one response for all requests of an event-loop iteration.
 * watch/bounded-iteration. In one event-loop iteration, a stream gets at most `queueBytesMax` bytes of events, or one
 *     revision for one watcher. So no more than that is in memory before the client can apply backpressure. Watchers
 *     whose events did not fit become unsynced.
 * watch/history-batches. As in etcd, a watcher that reads its history gets up to a thousand revisions per response. The
 *     last response carries the store's revision. Earlier ones carry the revision up to which the watcher has
 *     everything. etcd sends the store's revision there too, so clients that resume after the header's revision, as the
 *     npm client `etcd3` does, lose the rest of the history when their connection breaks. If very many watchers read
 *     the same history, the responses are shorter.
 * watch/large-revision. A *large* revision, one with many changes or large previous values, is never handled in one
 *     event-loop iteration. Its watchers become unsynced, and a job of the background lane collects and encodes their
 *     events in slices. Other watchers continue meanwhile.
 * watch/bounded-fan-out. The events of all watchers together are limited in each event-loop iteration. Watchers of a
 *     write that exceeds it become unsynced, and catch up in batches. Users with few watchers come first.
 * watch/pause-without-memory. A stream for whose responses the node has no memory left counts as paused until memory is
 *     available again.
 *
 * Two watchers of one stream; the published revision is 1200 and each revision has one change:
 *
 *     A starts at 1201    synced: it gets 1201 as soon as that is applied
 *     B starts at 1       unsynced: it reads 1 … 1000 and 1001 … 1200 from the store, and is synced then
 *
 * The client requests progress after the first slice. The response "1200" waits until B is synced. If it came
 * immediately, the client could reconnect with the start revision 1201, and would never see 1001 … 1200.
 */

import { AlthingError, isCoreError } from "../../base/errors.ts";
import { Resource } from "../../base/ledger.ts";
import { defaultLimits } from "../../config/limits.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import type { Observer } from "../../ports/observer.ts";
import { etcdErrors, watchRejections } from "../etcd-error.ts";
import {
  type Event,
  type ResponseHeader,
  type WatchCreateRequest,
  WatchFilter,
  type WatchResponse,
} from "../messages.ts";
import type { EtcdKeyRange } from "../store/mvcc.ts";
import type { HistoryRecord } from "../store/record.ts";
import type { Store } from "../store/store.ts";
import { type Interest, LargeRevisions } from "./large-revision.ts";
import { emptyResponse, eventOf, previousOf, sizeOfEvent, splitEvents } from "./watch-response.ts";
import { Stream, type Watcher, type WatchListener, type WatchStream } from "./watch-stream.ts";
import { WatcherIndex } from "./watcher-index.ts";

export interface WatchHubOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly observer: Observer;
  readonly header: (revision: number) => ResponseHeader;
  /** The interval of progress notifications for idle watchers that requested them. Ten minutes in etcd. */
  readonly progressIntervalMs: number;
  /** Larger responses are split into fragments, if the watcher allows that. */
  readonly fragmentBytes: number;
  /** The maximum number of watchers on this node. One with long keys counts as several. */
  readonly watchersMax: number;
  /** The limit of watch/bounded-iteration. Default: that of `limits.watchQueueBytesMax`. */
  readonly queueBytesMax?: number;
  /** The threshold of watch/large-revision, which tests lower. Default 256, which only deletions exceed. */
  readonly smallChangesMax?: number | undefined;
  /** The limit of watch/bounded-fan-out, which tests lower. Default 50,000. */
  readonly eventsMax?: number | undefined;
  /** Returns an error if this node cannot serve watches now. Call `endIfRejecting` when that may have changed. */
  readonly rejection?: () => AlthingError | undefined;
}

/** The events for one watcher in one event-loop iteration. */
interface Delivery {
  readonly events: Event[];
  /** The revision of the newest event, and the number and the bytes of the events that have this revision. */
  last: number;
  lastCount: number;
  lastBytes: number;
  /** The first revision that did not fit (watch/bounded-iteration). */
  cut: number | undefined;
}

class Round {
  readonly deliveries = new Map<Watcher, Delivery>();
  /** The watchers that take part. Undefined: all. */
  readonly watchers: ReadonlySet<Watcher> | undefined;
  eventBytes = 0;
  /** How often a change has matched a watcher (watch/bounded-fan-out). */
  matches = 0;
  /** The size of the previous values that were read for the current revision. */
  previousBytes = 0;

  constructor(watchers?: ReadonlySet<Watcher>) {
    this.watchers = watchers;
  }
}

/** Changes read for unsynced watchers per event-loop iteration: a few milliseconds (watch/history-batches). */
const SLICE_CHANGES = 1_000;
const SLICE_BYTES = 1024 * 1024;
/** A slice also ends when the events of all watchers reach this total size, because each has to be encoded. */
const SLICE_EVENT_BYTES = 4 * SLICE_BYTES;
/** watch/large-revision. */
const SMALL_CHANGES_MAX = 256;
const SMALL_PREVIOUS_BYTES_MAX = 2 * 1024 * 1024;
/** watch/bounded-fan-out. An event takes about 2.5 µs. */
const EVENTS_MAX = 50_000;
const FEW_WATCHERS = 1_000;
/** watch/pause-without-memory. The poll interval for streams that lack memory. */
const MEMORY_POLL_MS = 50;
/** One key can be as large as a request. */
const KEY_BYTES_PER_WATCHER = 512;
/** In a response, this id means the whole stream. */
const ALL_WATCHERS = -1;
const FROM_FIRST_KEY: Uint8Array = new Uint8Array([0]);

function weightOf(keys: EtcdKeyRange): number {
  const bytes = keys.type === "one" ? keys.name.length : keys.from.length + (keys.to?.length ?? 0);
  return Math.ceil(bytes / KEY_BYTES_PER_WATCHER);
}

export class WatchHub {
  /** True while some synced watchers have not yet got the newest revision. */
  isPublishing = false;
  readonly watchers: Resource;
  readonly #options: WatchHubOptions;
  readonly #store: Store;
  readonly #streams = new Set<Stream>();
  /** Streams whose progress response waits for the end of the current log entry. */
  readonly #awaitingPublish = new Set<Stream>();
  readonly #synced = new WatcherIndex<Watcher>();
  readonly #unsynced = new WatcherIndex<Watcher>();
  readonly #large: LargeRevisions<Watcher>;
  readonly #stopListening: () => void;
  readonly #queueBytesMax: number;
  /** The synced watchers have received everything up to this revision. */
  #published: number;
  readonly #eventsMax: number;
  /** watch/bounded-fan-out: the size of a batch, and where the next one begins among the unsynced watchers. */
  #batchSize: number;
  #batchStart = 0;
  #isCatchUpScheduled = false;
  /** The next slice of the history is for the watchers that are almost synced (watch/slow-client-isolated). */
  #isForRecent = false;
  /** Counts the event-loop iterations in which events were delivered. */
  #iteration = 1;
  #isIterationOpen = false;
  /** Those of synced watchers. */
  #iterationMatches = 0;
  #progressTimer: Timer | undefined;
  #memoryTimer: Timer | undefined;
  #closed = false;

  constructor(options: WatchHubOptions) {
    this.#options = options;
    this.#store = options.store;
    this.#queueBytesMax = options.queueBytesMax ?? defaultLimits.watchQueueBytesMax;
    this.#published = options.store.publishedRevision;
    this.#eventsMax = options.eventsMax ?? EVENTS_MAX;
    this.#batchSize = this.#eventsMax / 4;
    this.watchers = new Resource({
      name: "etcd_watchers",
      unit: "watchers",
      max: options.watchersMax,
      next: "cancel some",
    });
    this.#large = new LargeRevisions(options.store, {
      waits: (watcher) => this.#unsynced.has(watcher) && this.#canReceive(watcher.stream, "large"),
      partsOf: (events, interest) => this.#partsOf(events, interest),
      prepare: ({ stream }) => stream.listener.prepare,
      serve: (watcher, revision, parts) => this.#serveLarge(watcher, revision, parts),
      failed: (error, watchers) => this.#endUnreadable(error, new Set(watchers.map(({ stream }) => stream))),
      ended: () => this.scheduleCatchUp(),
    });
    this.#stopListening = options.store.listen({
      published: (from, to) => {
        this.#publish(from, to);
        this.#respondAwaiting();
      },
      replaced: () => this.#replaced(),
      damaged: (error) => this.#end(this.#streams, error),
    });
  }

  /** Open streams and their watchers, and how many of the watchers are unsynced. */
  get counts(): { readonly streams: number; readonly watchers: number; readonly unsynced: number } {
    const unsynced = this.#unsynced.size;
    return { streams: this.#streams.size, watchers: this.#synced.size + unsynced, unsynced };
  }

  open(listener: WatchListener): WatchStream {
    const stream = new Stream(this, listener);
    const rejection = this.#closed ? shuttingDown() : (this.#store.damage ?? this.#options.rejection?.());
    this.#streams.add(stream);
    if (rejection !== undefined) this.#end([stream], rejection);
    return stream;
  }

  /** Ends all streams if this node can no longer serve watches. */
  endIfRejecting(): void {
    const rejection = this.#options.rejection?.();
    if (rejection !== undefined) this.#end(this.#streams, rejection);
  }

  /** Ends every stream. */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#stopListening();
    this.#progressTimer?.cancel();
    this.#memoryTimer?.cancel();
    this.#end(this.#streams, shuttingDown());
  }

  #end(streams: Iterable<Stream>, error: AlthingError): void {
    for (const stream of [...streams]) {
      stream.close();
      stream.listener.onFailure(error);
    }
  }

  // Called by the streams

  create(stream: Stream, request: WatchCreateRequest): void {
    const { store, header } = this.#options;
    const key = request.key.length === 0 ? FROM_FIRST_KEY : request.key;
    const keys = store.mvcc.keyRange(key, request.rangeEnd);
    const rejection =
      stream.listener.mayWatch?.(keys) === false
        ? watchRejections.denied
        : keys.type === "span" && keys.to !== undefined && keys.from >= keys.to
          ? watchRejections.emptyRange
          : stream.watchers.has(request.watchId) && request.watchId !== 0
            ? watchRejections.duplicateId
            : this.watchers.tryAcquire(stream.account, weightOf(keys))
              ? undefined
              : etcdErrors.TOO_MANY_REQUESTS.text;
    // A command may be acknowledged before the rest of its log entry is applied and published.
    const revision = store.isComplete ? store.revision : this.#published;
    const created = { ...emptyResponse(header(revision)), created: true };
    if (rejection !== undefined) {
      stream.send({ ...created, watchId: ALL_WATCHERS, canceled: true, cancelReason: rejection });
      return;
    }
    const watcher: Watcher = {
      stream,
      id: request.watchId === 0 ? stream.freeId() : request.watchId,
      keys,
      puts: !request.filters.includes(WatchFilter.NOPUT),
      deletes: !request.filters.includes(WatchFilter.NODELETE),
      prevKv: request.prevKv,
      fragment: request.fragment,
      progressNotify: request.progressNotify,
      next: request.startRevision <= 0 ? revision + 1 : request.startRevision,
      wasActive: true, // it gets the response to its creation, so it needs no progress notification soon
      hasJob: false,
      largeRevision: 0,
    };
    stream.watchers.set(watcher.id, watcher);
    if (watcher.next > this.#published) this.#synced.add(watcher);
    else this.#unsynced.add(watcher);
    if (watcher.progressNotify) this.#scheduleProgress();
    stream.send({ ...created, watchId: watcher.id });
    this.scheduleCatchUp();
  }

  cancel(stream: Stream, id: number, cancelReason = ""): void {
    const watcher = stream.watchers.get(id);
    if (watcher === undefined) return; // etcd does not respond either
    this.#remove(watcher);
    stream.send({ ...emptyResponse(this.#options.header(this.#published)), watchId: id, canceled: true, cancelReason });
    stream.respondProgress();
  }

  /**
   * True if all watchers of the stream have received everything up to the published revision (watch/safe-progress),
   * and none starts right after a revision that is applied but not yet published. Otherwise `respondProgress` follows.
   */
  isSynced(stream: Stream): boolean {
    for (const watcher of stream.watchers.values()) {
      if (this.#unsynced.has(watcher)) return false;
      if (this.#hasStarted(watcher) || watcher.next > this.#store.revision + 1) continue;
      this.#awaitingPublish.add(stream);
      return false;
    }
    return true;
  }

  #respondAwaiting(): void {
    if (this.#awaitingPublish.size === 0) return;
    const streams = [...this.#awaitingPublish];
    this.#awaitingPublish.clear();
    for (const stream of streams) stream.respondProgress();
  }

  /** Sends one response for the whole stream, or, if some watchers have not started, one for each that has. */
  sendProgress(stream: Stream): void {
    const progress = emptyResponse(this.#options.header(this.#published));
    const started = [...stream.watchers.values()].filter((watcher) => this.#hasStarted(watcher));
    if (started.length === stream.watchers.size) stream.send({ ...progress, watchId: ALL_WATCHERS });
    else for (const { id } of started) stream.send({ ...progress, watchId: id });
  }

  /** watch/safe-progress. False for a watcher that starts at a future revision. */
  #hasStarted(watcher: Watcher): boolean {
    return watcher.next <= this.#published + 1;
  }

  afterIteration(callback: () => void): void {
    this.#options.clock.afterIteration(callback);
  }

  removeStream(stream: Stream): void {
    for (const watcher of stream.watchers.values()) this.#remove(watcher);
    this.#streams.delete(stream);
    this.#awaitingPublish.delete(stream);
  }

  #remove(watcher: Watcher): void {
    this.#synced.delete(watcher);
    this.#unsynced.delete(watcher);
    const { stream, id, keys } = watcher;
    if (stream.watchers.delete(id)) this.watchers.release(stream.account, weightOf(keys));
  }

  // Synced watchers

  #publish(from: number, to: number): void {
    this.#published = to;
    if (this.#synced.size === 0) return;
    this.isPublishing = true;
    try {
      this.#publishToSynced(from, to);
    } finally {
      this.isPublishing = false;
    }
  }

  #publishToSynced(from: number, to: number): void {
    const round = new Round();
    const matchesMax = this.#eventsMax - this.#iterationMatches; // watch/bounded-fan-out
    try {
      for (const change of this.#store.changes(from, to)) {
        const isSmall = this.#addChange(this.#synced, change, round) && round.matches <= matchesMax;
        if (!isSmall) return this.#unsyncAffected(from, to);
      }
    } catch (error) {
      this.#endUnreadable(error, this.#streams); // a previous value, which some watchers want, could not be read
      return;
    }
    if (round.matches > 0) this.#openIteration();
    this.#iterationMatches += round.matches;
    let wasCut = false;
    for (const [watcher, { events, cut }] of round.deliveries) {
      if (!this.#synced.has(watcher)) continue; // cancelled while an earlier watcher got its events
      if (!this.#canReceive(watcher.stream, "small")) {
        this.#unsync(watcher, from);
        continue;
      }
      if (cut !== undefined) {
        this.#unsync(watcher, cut);
        wasCut = true;
      }
      this.#deliver(watcher, events, cut === undefined ? to : cut - 1);
    }
    if (wasCut) this.scheduleCatchUp();
  }

  /** watch/large-revision, watch/bounded-fan-out. Watchers of a changed key read these revisions from the history. */
  #unsyncAffected(from: number, to: number): void {
    const found: Watcher[] = [];
    const note = (watcher: Watcher): void => {
      if (watcher.next <= to) found.push(watcher);
    };
    for (const { name } of this.#store.changes(from, to)) {
      this.#synced.match(name, note);
      if (found.length === 0) continue;
      for (const watcher of found.splice(0)) this.#unsync(watcher, from);
      if (this.#synced.size === 0) break;
    }
    this.scheduleCatchUp();
  }

  /** False if the stream is paused or lacks memory (watch/pause-without-memory). A catch-up follows later. */
  #canReceive(stream: Stream, response: "small" | "large"): boolean {
    if (stream.paused) return false;
    if (stream.listener.hasSpace?.(response) !== false) return true;
    this.#memoryTimer ??= this.#options.clock.timer(MEMORY_POLL_MS, () => {
      this.#memoryTimer = undefined;
      this.scheduleCatchUp();
    });
    return false;
  }

  /** watch/slow-client-isolated, watch/bounded-iteration. */
  #unsync(watcher: Watcher, from: number): void {
    this.#synced.delete(watcher);
    watcher.next = Math.max(watcher.next, from);
    this.#unsynced.add(watcher);
  }

  /** Adds a change to the deliveries of the watchers that want it. False: watch/large-revision applies. */
  #addChange(index: WatcherIndex<Watcher>, change: HistoryRecord, round: Round): boolean {
    if (change.sub >= (this.#options.smallChangesMax ?? SMALL_CHANGES_MAX)) return false;
    if (change.sub === 0) round.previousBytes = 0;
    else if (round.previousBytes > SMALL_PREVIOUS_BYTES_MAX) return false;
    const { mvcc, compactRevision } = this.#store;
    // Watchers share the event objects. An event with the previous value is built only if a watcher wants it.
    let plain: Event | undefined;
    let withPrevious: Event | undefined;
    index.match(change.name, (watcher) => {
      const { modRevision } = change.kv;
      round.matches++;
      if (modRevision < watcher.next || round.watchers?.has(watcher) === false) return;
      if (change.tombstone ? !watcher.deletes : !watcher.puts) return;
      let delivery = round.deliveries.get(watcher);
      if (delivery === undefined) round.deliveries.set(watcher, (delivery = noDelivery()));
      if (delivery.cut !== undefined) return;
      let event: Event;
      if (watcher.prevKv) event = withPrevious ??= eventOf(change, previousOf(mvcc, change, compactRevision));
      else event = plain ??= eventOf(change, undefined);
      this.#addEvent(watcher.stream, delivery, event, modRevision);
      round.eventBytes += sizeOfEvent(event);
    });
    round.previousBytes += withPrevious?.prevKv?.value.length ?? 0;
    return true;
  }

  /** If the event does not fit (watch/bounded-iteration), ends the delivery before its whole revision. */
  #addEvent(stream: Stream, delivery: Delivery, event: Event, revision: number): void {
    const size = sizeOfEvent(event);
    if (delivery.last !== revision) {
      delivery.last = revision;
      delivery.lastCount = 0;
      delivery.lastBytes = 0;
    }
    const iterationBytes = this.#iterationBytes(stream);
    if (iterationBytes > delivery.lastBytes && iterationBytes + size > this.#queueBytesMax) {
      cutLast(stream, delivery);
      return;
    }
    delivery.events.push(event);
    delivery.lastCount++;
    delivery.lastBytes += size;
    stream.iterationBytes += size;
  }

  #openIteration(): void {
    if (this.#isIterationOpen) return;
    this.#isIterationOpen = true;
    this.#iteration++;
    this.#options.clock.afterIteration(() => {
      this.#isIterationOpen = false;
      this.#iterationMatches = 0;
    });
  }

  /** The bytes of events that the stream got in this event-loop iteration. */
  #iterationBytes(stream: Stream): number {
    this.#openIteration();
    if (stream.iteration !== this.#iteration) {
      stream.iteration = this.#iteration;
      stream.iterationBytes = 0;
    }
    return stream.iterationBytes;
  }

  #deliver(watcher: Watcher, events: readonly Event[], revision: number): void {
    if (events.length > 0) this.#send(watcher, this.#partsOf(events, watcher), revision);
  }

  #partsOf(events: readonly Event[], { fragment }: Interest): readonly (readonly Event[])[] {
    return fragment ? splitEvents(events, this.#options.fragmentBytes) : [events];
  }

  #send(watcher: Watcher, parts: readonly (readonly Event[])[], revision: number): void {
    watcher.wasActive = true;
    const response = { ...emptyResponse(this.#options.header(revision)), watchId: watcher.id };
    for (const [i, part] of parts.entries()) {
      watcher.stream.send({ ...response, events: part, fragment: i < parts.length - 1 });
    }
  }

  // Unsynced watchers

  #replaced(): void {
    const before = this.#published;
    this.#published = this.#store.publishedRevision;
    for (const watcher of [...this.#synced]) {
      if (Math.max(watcher.next, before + 1) <= this.#published) this.#unsync(watcher, before + 1);
    }
    this.#respondAwaiting();
    this.scheduleCatchUp();
  }

  scheduleCatchUp(): void {
    if (this.#isCatchUpScheduled || this.#closed || this.#unsynced.size === 0) return;
    this.#isCatchUpScheduled = true;
    this.#options.clock.afterIteration(() => {
      this.#isCatchUpScheduled = false;
      // After the installation of a snapshot, `#replaced` schedules this again.
      if (!this.#closed && this.#store.isComplete && this.#store.damage === undefined) this.#catchUp();
    });
  }

  /** Reads a slice of the history for the unpaused, unsynced watchers that have everything before it. */
  #catchUp(): void {
    const { compactRevision } = this.#store;
    const ready = [...this.#unsynced].filter((watcher) => {
      const response = watcher.next === watcher.largeRevision ? "large" : "small";
      return !watcher.hasJob && this.#canReceive(watcher.stream, response);
    });
    // `resume`, the end of a job or the timer of watch/pause-without-memory schedules it again
    if (ready.length === 0) return;
    // watch/cancel-if-compacted
    for (const watcher of ready) if (watcher.next < compactRevision) this.#cancelWith(watcher, { compactRevision });
    const batch = this.#batchOf(ready.filter(({ next }) => next >= compactRevision));
    const from = this.#sliceStart(batch);
    const watchers = batch.filter(({ next }) => next >= from);
    const round = new Round(new Set(watchers));
    let end: number | undefined;
    try {
      end = this.#readSlice(from, round);
    } catch (error) {
      this.#endUnreadable(error, new Set(ready.map((watcher) => watcher.stream)));
      return;
    }
    if (end === undefined) this.#batchSize = Math.ceil(this.#batchSize / 4);
    else if (end < from && from <= this.#published) this.#large.start(from, ready);
    else {
      if (round.matches < this.#eventsMax / 4) this.#batchSize = Math.min(2 * this.#batchSize, this.#eventsMax / 4);
      for (const watcher of watchers) {
        if (!this.#unsynced.has(watcher) || watcher.next > end || !this.#canReceive(watcher.stream, "small")) continue;
        const delivery = round.deliveries.get(watcher);
        const upTo = delivery?.cut === undefined ? end : delivery.cut - 1;
        this.#advance(watcher, upTo);
        if (delivery !== undefined) this.#deliver(watcher, delivery.events, upTo); // watch/history-batches
      }
    }
    for (const stream of new Set(ready.map((watcher) => watcher.stream))) stream.respondProgress();
    this.scheduleCatchUp();
  }

  /** watch/bounded-fan-out. The batches take turns. */
  #batchOf(watchers: readonly Watcher[]): readonly Watcher[] {
    const size = this.#batchSize;
    if (watchers.length <= size) return watchers;
    const isFew = ({ stream }: Watcher): boolean => this.watchers.heldBy(stream.account) <= FEW_WATCHERS;
    const start = this.#batchStart % watchers.length;
    this.#batchStart = start + size;
    const inTurn = [...watchers.slice(start), ...watchers.slice(0, start)];
    const first = inTurn.filter(isFew).slice(0, Math.floor(size / 2));
    return [...new Set([...first, ...inTurn.slice(0, size - first.length)])];
  }

  /** An unsynced watcher has everything up to `revision`. */
  #advance(watcher: Watcher, revision: number): void {
    watcher.next = revision + 1;
    if (revision < this.#published) return;
    this.#unsynced.delete(watcher);
    this.#synced.add(watcher);
  }

  /** watch/large-revision. `parts` undefined: the events are too large for a response. */
  #serveLarge(watcher: Watcher, revision: number, parts: readonly (readonly Event[])[] | undefined): void {
    if (parts === undefined) this.#cancelWith(watcher, { cancelReason: watchRejections.tooLarge });
    else {
      this.#advance(watcher, revision);
      if (parts.length > 0) this.#send(watcher, parts, revision);
    }
    watcher.stream.respondProgress();
    this.scheduleCatchUp();
  }

  /**
   * Where the next slice begins (watch/slow-client-isolated). Every second slice begins with the watcher that is
   * furthest behind; watchers that need only the later part of that slice share it. The slices in between are for the
   * watchers that are almost synced.
   */
  #sliceStart(watchers: readonly Watcher[]): number {
    let newest = 0;
    for (const { next } of watchers) newest = Math.max(newest, next);
    const least = this.#isForRecent ? newest - SLICE_CHANGES : 0;
    this.#isForRecent = !this.#isForRecent;
    let from = this.#published + 1;
    for (const { next } of watchers) if (next >= least) from = Math.min(from, next);
    return from;
  }

  /** The history could not be read: ends the streams that would miss events. Rethrows errors that are bugs. */
  #endUnreadable(error: unknown, streams: Iterable<Stream>): void {
    if (!isCoreError(error)) throw error;
    this.#options.observer.observe({ type: "watch-history-unreadable", level: "error", reason: error.message });
    this.#end(streams, error);
  }

  /**
   * Reads whole revisions until the slice is full or the next one is large. Returns the last one read. Undefined: the
   * first one alone has too many events for this batch.
   */
  #readSlice(from: number, round: Round): number | undefined {
    const index = this.#indexOf(round.watchers);
    const sliceBytes = Math.min(SLICE_BYTES, this.#queueBytesMax);
    let count = 0;
    let bytes = 0;
    let last = from;
    for (const change of this.#store.changes(from, this.#published)) {
      const { modRevision, key, value } = change.kv;
      const isFull = count >= SLICE_CHANGES || bytes >= sliceBytes || round.eventBytes >= SLICE_EVENT_BYTES;
      if (modRevision !== last && isFull) return modRevision - 1;
      last = modRevision;
      count++;
      bytes += key.length + value.length;
      const isSmall = this.#addChange(index, change, round);
      if (isSmall && (round.matches <= this.#eventsMax || round.watchers?.size === 1)) continue;
      for (const [{ stream }, delivery] of round.deliveries) {
        if (delivery.last === last && delivery.cut === undefined) cutLast(stream, delivery);
      }
      return isSmall && last === from ? undefined : last - 1;
    }
    return this.#published;
  }

  /** Without the other unsynced watchers, whose matches would take time too. */
  #indexOf(watchers: ReadonlySet<Watcher> | undefined): WatcherIndex<Watcher> {
    if (watchers === undefined || watchers.size === this.#unsynced.size) return this.#unsynced;
    const index = new WatcherIndex<Watcher>();
    for (const watcher of watchers) index.add(watcher);
    return index;
  }

  #cancelWith(watcher: Watcher, reason: Partial<Pick<WatchResponse, "compactRevision" | "cancelReason">>): void {
    this.#remove(watcher);
    watcher.stream.send({ ...emptyResponse(this.#options.header(0)), watchId: watcher.id, canceled: true, ...reason });
  }

  // Progress notifications

  #scheduleProgress(): void {
    if (this.#progressTimer !== undefined || this.#closed) return;
    this.#progressTimer = this.#options.clock.timer(this.#options.progressIntervalMs, () => {
      this.#progressTimer = undefined;
      this.#notifyProgress();
    });
  }

  #notifyProgress(): void {
    let isRequested = false;
    for (const stream of [...this.#streams]) {
      for (const watcher of [...stream.watchers.values()]) {
        if (!watcher.progressNotify) continue;
        isRequested = true;
        const { wasActive } = watcher;
        watcher.wasActive = false;
        if (wasActive || stream.paused || !this.#synced.has(watcher) || !this.#hasStarted(watcher)) continue;
        stream.send({ ...emptyResponse(this.#options.header(this.#published)), watchId: watcher.id });
      }
    }
    if (isRequested) this.#scheduleProgress();
  }
}

function shuttingDown(): AlthingError {
  return new AlthingError("CLOSED", "Cannot watch: the node is shutting down");
}

/** Ends a delivery before its newest revision. */
function cutLast(stream: Stream, delivery: Delivery): void {
  delivery.events.length -= delivery.lastCount;
  stream.iterationBytes -= delivery.lastBytes;
  delivery.cut = delivery.last;
}

function noDelivery(): Delivery {
  return { events: [], last: 0, lastCount: 0, lastBytes: 0, cut: undefined };
}
