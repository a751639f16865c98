/** Formats durations, sizes, counts, times and terms for output. */
import { term } from "../base/ids.ts";
import { ballotText } from "../consensus/paxos/ballot.ts";

/** A duration in the most readable unit: `950 ms`, `4.2 s`, `3 min`. */
export function showDuration(ms: number): string {
  if (ms < 1) return `${ms.toFixed(2)} ms`;
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  if (ms < 100_000) return `${(ms / 1_000).toFixed(1)} s`;
  return `${Math.round(ms / 60_000)} min`;
}

export function showBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  let value = bytes;
  let unit = 0;
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024;
    unit++;
  }
  return unit === 0 ? `${Math.round(value)} B` : `${value.toFixed(value < 10 ? 1 : 0)} ${units[unit]}`;
}

/** `1 key`, `2 keys`. */
export const plural = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? "" : "s"}`;

/** `2026-12-24 18:30:00`, in UTC. A stored time outside the years 0 to 9999 is shown as a number. */
export function showTime(ms: number): string {
  const date = new Date(ms);
  const year = date.getUTCFullYear();
  return year >= 0 && year <= 9_999 ? date.toISOString().slice(0, 19).replace("T", " ") : String(ms);
}

/** A timestamp with its milliseconds, in UTC. `--at` needs them to select a full backup, which covers one instant. */
export function showTimestamp(microseconds: number): string {
  const ms = Math.floor(microseconds / 1_000);
  return `${showTime(ms)}.${String(ms % 1_000).padStart(3, "0")}`;
}

/** Formats a term. With Paxos it is a ballot, written as `era.round.node`. */
export function showTerm(value: number, consensus: string): string {
  return consensus === "paxos" ? ballotText(term(value)) : String(value);
}
