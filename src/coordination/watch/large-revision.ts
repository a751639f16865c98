/**
 * Collects the events of one large revision, such as a deletion of 100,000 keys, in slices (W8 of `watch-hub.ts`). Watchers
 * that want the same events get the same list, so that it is made and encoded once for all of them.
 */
import { GLANCE_UNITS, ROW_UNITS, type Steps } from "../../base/slices.ts";
import type { Event } from "../messages.ts";
import type { KeyRange } from "../store/mvcc.ts";
import { FOUND_BYTES_MAX } from "../store/range.ts";
import type { HistoryRecord } from "../store/record.ts";
import type { Store } from "../store/store.ts";
import { eventOf, previousOf, sizeOfEvent } from "./watch-response.ts";
import { WatcherIndex } from "./watcher-index.ts";

/** What decides the responses of a watcher. */
export interface Interest {
  readonly keys: KeyRange;
  readonly puts: boolean;
  readonly deletes: boolean;
  readonly prevKv: boolean;
  readonly fragment: boolean;
}

/** Watchers with the same interest, and their events. */
export interface Audience<W> extends Interest {
  readonly watchers: W[];
  /** Undefined: they have more bytes than an answer may have. */
  events: Event[] | undefined;
  bytes: number;
}

/** The revision is read once for so many different key ranges, because each may need a list of all its changes. */
const SPANS_MAX = 16;

/** The audiences, in the portions in which their events are collected. */
export function audiencesOf<W extends Interest>(watchers: readonly W[]): readonly (readonly Audience<W>[])[] {
  const alike = Map.groupBy(watchers, ({ keys, puts, deletes, prevKv, fragment }) =>
    JSON.stringify([keys, puts, deletes, prevKv, fragment]),
  );
  const portions: Audience<W>[][] = [];
  let portion: Audience<W>[] = [];
  let spans = 0;
  for (const group of alike.values()) {
    const { keys, puts, deletes, prevKv, fragment } = group[0] as W; // a group is never empty
    if (keys.type === "span" && spans++ === SPANS_MAX) {
      portions.push(portion);
      portion = [];
      spans = 1;
    }
    portion.push({ keys, puts, deletes, prevKv, fragment, watchers: group, events: [], bytes: 0 });
  }
  return [...portions, portion];
}

/** Fills the `events` of the audiences. The caller holds the history from `oldest` on (M4 of `mvcc.ts`). */
export function* collectEvents<W>(
  store: Store,
  { revision, oldest }: { readonly revision: number; readonly oldest: number },
  audiences: readonly Audience<W>[],
): Steps<void> {
  const index = new WatcherIndex<Audience<W>>();
  for (const audience of audiences) index.add(audience);
  /** Returns the units of work. */
  const add = (change: HistoryRecord): number => {
    let units = ROW_UNITS;
    let plain: Event | undefined;
    let withPrevious: Event | undefined;
    index.match(change.name, (audience) => {
      if (audience.events === undefined || (change.tombstone ? !audience.deletes : !audience.puts)) return;
      const event = audience.prevKv
        ? (withPrevious ??= eventOf(change, previousOf(store.mvcc, change, oldest)))
        : (plain ??= eventOf(change, undefined));
      audience.events.push(event);
      audience.bytes += sizeOfEvent(event);
      if (audience.bytes > FOUND_BYTES_MAX) audience.events = undefined;
      units += GLANCE_UNITS;
    });
    return withPrevious === undefined ? units : units + ROW_UNITS + sizeOfEvent(withPrevious);
  };
  for (let sub = 0, isCut = true; isCut; ) {
    isCut = false;
    // A scan must not last beyond a turn, so each slice has its own.
    for (const change of store.changes(revision, revision, sub)) {
      sub = change.sub + 1;
      isCut = store.lane.meter.spend(add(change));
      if (isCut) break;
    }
    if (isCut) yield;
  }
}
