/** The replicated state except keys, leases and the directory's entries, and its encoding. */
import * as c from "../../base/codec.ts";
import type { AlarmMember } from "../messages.ts";

export interface StoreState {
  readonly revision: number;
  readonly compactRevision: number;
  /** The highest member id that was ever used. No id is allocated twice. */
  readonly lastMemberId: number;
  /** The serial of the newest grant of a lease. 0: there was none. */
  readonly lastLeaseSerial: number;
  /** No timestamp above this was ever issued (`timestamp-window.ts`). 0: none was. */
  readonly timestampBound: number;
  /** The version of the directory; 0 before its first change. */
  readonly directoryVersion: number;
  readonly directoryCount: number;
  /** Sorted by alarm, then member. */
  readonly alarms: readonly AlarmMember[];
}

const VERSION = 3;

const storeState = c.versioned(
  VERSION,
  c.struct<StoreState>({
    revision: c.u53,
    compactRevision: c.u53.map(
      (revision) => revision + 1,
      (stored) => stored - 1,
    ), // −1 means never compacted
    lastMemberId: c.u53,
    lastLeaseSerial: c.varint,
    timestampBound: c.u53,
    directoryVersion: c.u53,
    directoryCount: c.varint,
    alarms: c.list(c.struct({ alarm: c.varint, memberId: c.u64 })),
  }),
);

/** Equal states give equal bytes. */
export const encodeState = (state: StoreState): Uint8Array => storeState.encode(state);
/** Throws `BytesError` if the bytes were not written by `encodeState`. */
export const decodeState = (bytes: Uint8Array): StoreState => storeState.decode(bytes);

/** Which members raised which alarms. */
export class AlarmTable {
  #alarms: readonly AlarmMember[] = [];

  get all(): readonly AlarmMember[] {
    return this.#alarms;
  }

  has(alarm: number): boolean {
    return this.#alarms.some((one) => one.alarm === alarm);
  }

  raise(alarm: number, memberId: bigint): void {
    if (this.#alarms.some((one) => one.alarm === alarm && one.memberId === memberId)) return;
    this.#alarms = [...this.#alarms, { alarm, memberId }].sort((a, b) =>
      a.alarm === b.alarm ? (a.memberId < b.memberId ? -1 : 1) : a.alarm - b.alarm,
    );
  }

  /** Returns false if the alarm was not raised. */
  clear(alarm: number, memberId: bigint): boolean {
    const rest = this.#alarms.filter((one) => one.alarm !== alarm || one.memberId !== memberId);
    const cleared = rest.length < this.#alarms.length;
    this.#alarms = rest;
    return cleared;
  }

  reset(alarms: readonly AlarmMember[]): void {
    this.#alarms = alarms;
  }
}
