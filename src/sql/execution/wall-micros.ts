import type { Clock } from "../../ports/clock.ts";

/** 1970 to 2000, in microseconds. */
const EPOCH = 946_684_800_000_000n;

/** The inverse of `wallMicros`. */
export const wallMsOf = (micros: bigint): number => Number(micros + EPOCH) / 1_000;

/** Converts a transaction timestamp, which counts from 1970. */
export const microsOfTimestamp = (at: number): bigint => BigInt(at) - EPOCH;

/** The wall clock as PostgreSQL counts it: microseconds since 2000. */
export function wallMicros(clock: Pick<Clock, "wallMs">): bigint {
  return microsOfTimestamp(Math.round(clock.wallMs() * 1_000));
}
