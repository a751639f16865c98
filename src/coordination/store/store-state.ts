/** The replicated state except keys, leases and the directory's entries, and its encoding. */
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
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

/** Equal states give equal bytes. */
export function encodeState(state: StoreState): Uint8Array {
  const out = new ByteWriter()
    .u8(VERSION)
    .u53(state.revision)
    .u53(state.compactRevision + 1);
  out.u53(state.lastMemberId).varint(state.lastLeaseSerial).u53(state.timestampBound);
  out.u53(state.directoryVersion).varint(state.directoryCount).varint(state.alarms.length);
  for (const { alarm, memberId } of state.alarms) out.varint(alarm).u64(memberId);
  return out.finish();
}

/** Throws `BytesError` if the bytes were not written by `encodeState`. */
export function decodeState(bytes: Uint8Array): StoreState {
  const input = new ByteReader(bytes);
  if (input.u8() !== VERSION) throw new BytesError("unknown version of the store's state");
  const revision = input.u53();
  const compactRevision = input.u53() - 1; // −1 means never compacted
  const lastMemberId = input.u53();
  const lastLeaseSerial = input.varint();
  const timestampBound = input.u53();
  const directoryVersion = input.u53();
  const directoryCount = input.varint();
  const alarms: AlarmMember[] = [];
  for (let left = input.varint(); left > 0; left--) {
    const alarm = input.varint();
    alarms.push({ alarm, memberId: input.u64() });
  }
  input.end();
  return {
    revision,
    compactRevision,
    lastMemberId,
    lastLeaseSerial,
    timestampBound,
    directoryVersion,
    directoryCount,
    alarms,
  };
}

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
