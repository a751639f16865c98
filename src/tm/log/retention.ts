/**
 * Deletes old outcomes, keys and epochs, and says which witnesses the resources may delete.
 *
 * tm/log-time. Retention is measured in log time: a counter that a manager advances by `TICK_MS` after it has seen the
 *     same value for that long on its monotonic clock. A wall clock that jumps expires nothing, nor does an outage.
 * tm/horizon-first. (I6) The horizon of an epoch is raised in the transaction that deletes its outcomes, and before its
 *     witnesses are pruned. It never passes a running transaction or an unfinished decision.
 */
import type { Tuple } from "../../keyspace/tuple.ts";
import type { StepResult } from "../../ports/background-task.ts";
import type { ManagerContext } from "../manager-settings.ts";
import type { XidRange } from "../resource.ts";
import { counterOf, formatEpoch, formatTxId, isEpochId, parseTxId, SEQUENCE_END, XID_PREFIX } from "../xid.ts";
import type { LogReader, LogRows, LogTransaction } from "./log-rows.ts";
import { isCount, isEpochRecord, isResourceScan, parseRecord } from "./records.ts";

export const TICK_MS = 10_000;
export const ROWS_PER_STEP = 500;

/** The log time at which at least `durationMs` have passed. */
export async function expiryAfter(rows: LogRows, reader: LogReader, durationMs: number): Promise<number> {
  return Math.min(Number.MAX_SAFE_INTEGER, (await rows.time(reader)) + durationMs + TICK_MS);
}

/** Schedules the deletion of an epoch whose session has ended. Returns false if it has no valid record. */
export async function endEpoch(rows: LogRows, tx: LogTransaction, id: string): Promise<boolean> {
  const epoch = await rows.get(tx, ["epoch", id], isEpochRecord);
  if (epoch === undefined) return false;
  rows.put(tx, ["epoch", id], { ...epoch, isEnded: true });
  tx.put(rows.key("expiry", await expiryAfter(rows, tx, epoch.retentionMs), "epoch", id, SEQUENCE_END), "");
  return true;
}

/** The xids whose witnesses are no longer needed: those below the horizons, and those of deleted epochs. */
export async function prunableRanges(rows: LogRows, log: string): Promise<readonly XidRange[]> {
  const ranges: XidRange[] = [];
  let next = 1;
  // Invalid records count too: nothing is known about their transactions
  for await (const [[, , epoch], text] of rows.db.scan({ prefix: rows.key("epoch") })) {
    if (typeof epoch !== "string" || !isEpochId(epoch)) continue;
    const sequence = Math.min(parseRecord(text, isEpochRecord)?.horizon ?? 0, SEQUENCE_END);
    const from = `${XID_PREFIX}${log}-${formatEpoch(next, "")}`;
    if (sequence > 0 || counterOf(epoch) > next)
      ranges.push({ from, to: XID_PREFIX + formatTxId({ log, epoch, sequence }) });
    next = counterOf(epoch) + 1;
  }
  return ranges;
}

/** The part of an epoch that the collector needs. */
export interface OpenEpoch {
  readonly log: string;
  readonly id: string;
  readonly lowWaterMark: number;
}

/** Every manager runs one. They may do the same work concurrently. */
export class Collector {
  readonly #context: ManagerContext;
  #seen: { readonly time: number; readonly atMs: number } | undefined;
  #marked = "";
  #isTidy = false;

  constructor(context: ManagerContext) {
    this.#context = context;
  }

  async step(epoch: OpenEpoch): Promise<StepResult> {
    const { rows } = this.#context;
    const time = await this.#tick();
    await this.#mark(epoch);
    if (!this.#isTidy) await this.#tidy();
    this.#isTidy = true;
    return await rows.db.transaction(async (tx) => {
      const due = { from: rows.key("expiry"), to: rows.key("expiry", time + 1), limit: ROWS_PER_STEP };
      const entries: Tuple[] = [];
      for await (const [entry] of tx.scan(due)) entries.push(entry);
      for (const entry of entries) {
        const [, , , type, name, sequence] = entry;
        if (type === "epoch" && isEpochId(name) && isCount(sequence)) {
          const upTo = { log: epoch.log, epoch: name, sequence: Math.min(sequence, SEQUENCE_END) };
          if (await this.#collect(tx, upTo)) tx.delete(entry);
          break;
        }
        if (type === "key" && typeof name === "string") tx.delete(rows.key("key", name));
        tx.delete(entry);
      }
      return entries.length > 0 ? "busy" : "idle";
    });
  }

  /** tm/log-time */
  async #tick(): Promise<number> {
    const { rows, clock } = this.#context;
    const seen = this.#seen;
    const isDue = seen !== undefined && clock.monotonicMs() - seen.atMs >= TICK_MS;
    const time = await rows.db.transaction(async (tx) => {
      const current = await rows.time(tx);
      if (!isDue || current !== seen.time) return current;
      rows.put(tx, ["time"], current + TICK_MS);
      return current + TICK_MS;
    });
    if (time !== seen?.time) this.#seen = { time, atMs: clock.monotonicMs() };
    return time;
  }

  /** Schedules the deletion of this epoch's transactions that have ended so far. */
  async #mark({ id, lowWaterMark }: OpenEpoch): Promise<void> {
    const { rows, retentionMs } = this.#context;
    const mark = `${id} ${lowWaterMark}`;
    if (lowWaterMark === 0 || mark === this.#marked) return;
    await rows.db.put(rows.key("expiry", await expiryAfter(rows, rows.db, retentionMs), "epoch", id, lowWaterMark), "");
    this.#marked = mark;
  }

  /** Ends the epochs that a restore has cut off, and deletes the scans of resources that no epoch has any longer. */
  async #tidy(): Promise<void> {
    const { rows } = this.#context;
    await rows.db.transaction(async (tx) => {
      const used = new Set<string>();
      const open: string[] = [];
      for await (const { name, record } of rows.records(tx, ["epoch"], isEpochRecord)) {
        for (const resource of record.resources) used.add(JSON.stringify([resource.name, resource.id]));
        if (!record.isEnded) open.push(name);
      }
      for (const id of open) if ((await tx.get(rows.key("session", id))) === undefined) await endEpoch(rows, tx, id);
      for await (const { key, record } of rows.records(tx, ["resource"], isResourceScan))
        if (record.branchCount === 0 && !used.has(JSON.stringify([record.resource, record.resourceId]))) tx.delete(key);
    });
  }

  /** tm/horizon-first. Returns false if rows remain for the next step. */
  async #collect(
    tx: LogTransaction,
    upTo: { readonly log: string; readonly epoch: string; readonly sequence: number },
  ): Promise<boolean> {
    const { rows } = this.#context;
    const epoch = await rows.get(tx, ["epoch", upTo.epoch], isEpochRecord);
    if (epoch === undefined || epoch.horizon >= upTo.sequence) return true;
    const below = (type: string, sequence: number, limit: number): AsyncIterable<readonly [Tuple, string]> => {
      const keyAt = (at: number): Tuple => rows.key(type, formatTxId({ ...upTo, sequence: at }));
      return tx.scan({ from: keyAt(epoch.horizon), to: keyAt(sequence), limit });
    };
    let horizon = upTo.sequence;
    for await (const [key] of below("decision", horizon, 1)) horizon = parseTxId(key[2])?.sequence ?? epoch.horizon;
    const ended: Tuple[] = [];
    if (horizon > epoch.horizon) for await (const [key] of below("ended", horizon, ROWS_PER_STEP)) ended.push(key);
    for (const key of ended) tx.delete(key);
    const hasMore = ended.length === ROWS_PER_STEP;
    if (hasMore) horizon = (parseTxId(ended.at(-1)?.[2])?.sequence ?? epoch.horizon - 1) + 1;
    if (horizon === SEQUENCE_END) {
      for (const type of ["epoch", "sealed"]) tx.delete(rows.key(type, upTo.epoch));
      rows.put(tx, ["collected"], Math.max(counterOf(upTo.epoch), (await rows.get(tx, ["collected"], isCount)) ?? 0));
    } else rows.put(tx, ["epoch", upTo.epoch], { ...epoch, horizon });
    if (!hasMore && horizon < upTo.sequence) {
      const laterMs = await expiryAfter(rows, tx, epoch.retentionMs); // an unfinished decision holds the horizon
      tx.put(rows.key("expiry", laterMs, "epoch", upTo.epoch, upTo.sequence), "");
    }
    return !hasMore;
  }
}
