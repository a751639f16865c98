/**
 * An epoch: one liveness session of one manager, and the transactions that it numbers.
 * Source  Gray & Cheriton 1989, section 2; `database/liveness.ts`.
 * Leaves  the writing of decisions to `decision-writer.ts`, and the expiry of other managers to `recovery.ts`.
 *
 * tm/fenced-decision. (I3) A decision commits only while the session row exists, and one transaction deletes that row
 *     and seals the epoch. So a reader that sees the seal sees every decision that the epoch will ever have.
 *
 *     A prepares both branches, and is suspended
 *     B sees no heartbeat for 3 s, seals A's epoch, finds no decision, and rolls both back
 *     A resumes. Its decision is rejected, it reports the abort, and it opens a new epoch
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { LivenessSession } from "../../database/liveness.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { ManagerContext } from "../manager-settings.ts";
import { formatEpoch, formatTxId } from "../xid.ts";
import { DecisionWriter, SESSION_ROW } from "./decision-writer.ts";
import { type LogRows, type LogTransaction, SESSION_TIMINGS } from "./log-rows.ts";
import { isEpochRecord, isLogRecord, parseRecord, type ResourceRecord } from "./records.ts";
import { endEpoch } from "./retention.ts";

export class Epoch {
  readonly log: string;
  readonly id: string;
  /** The error of the last heartbeat, if the log rejected the manager's credentials. */
  denial: Error | undefined;
  readonly session: LivenessSession;
  readonly writer: DecisionWriter;
  readonly #context: ManagerContext;
  readonly #resources: ResourceRecord[];
  /** In ascending order. */
  readonly #running = new Set<number>();
  #next = 0;

  /** Fails as a transaction does. After an unknown outcome an unused epoch may remain, which expires. */
  static async open(context: ManagerContext, resources: readonly ResourceRecord[]): Promise<Epoch> {
    const { rows, clock, random, name: manager, retentionMs } = context;
    let createdMs = 0;
    const open = async (tx: LogTransaction): Promise<{ readonly log: string; readonly id: string }> => {
      const text = await tx.get(rows.key("log"));
      const header = text === undefined ? { id: random.bytes(4).toHex(), epochs: 0 } : parseRecord(text, isLogRecord);
      if (header === undefined) {
        const why = "the first row of its log is corrupt; restore the cluster, or use another namespace";
        throw new AlthingError("DATA_CORRUPT", `Cannot open the transaction manager: ${why}`);
      }
      const id = formatEpoch(header.epochs + 1, random.bytes(4).toHex());
      rows.put(tx, ["log"], { id: header.id, epochs: header.epochs + 1 });
      const openedAtMs = clock.wallMs();
      rows.put(tx, ["epoch", id], { isEnded: false, manager, openedAtMs, resources, retentionMs, horizon: 0 });
      tx.put(rows.key("session", id), SESSION_ROW);
      createdMs = clock.monotonicMs();
      return { log: header.id, id };
    };
    const opened = await retryIdempotent(() => rows.db.transaction(open));
    return new Epoch(context, { ...opened, createdMs }, resources);
  }

  private constructor(
    context: ManagerContext,
    { log, id, createdMs }: { readonly log: string; readonly id: string; readonly createdMs: number },
    resources: readonly ResourceRecord[],
  ) {
    const { rows, clock, emit } = context;
    this.#context = context;
    this.#resources = [...resources];
    this.log = log;
    this.id = id;
    let beat = 0;
    // The number of a heartbeat is the wall-clock time, which operators see. Expiry only needs it to change.
    const heartbeat = async (): Promise<void> => {
      const nowMs = Math.round(clock.wallMs());
      beat = nowMs > beat ? nowMs : beat + 1;
      await rows.sessions.heartbeat(id, beat);
      this.denial = undefined;
    };
    this.session = new LivenessSession({
      ...SESSION_TIMINGS,
      id,
      store: { heartbeat, end: () => sealEpoch(rows, id) },
      clock,
      createdMs,
      onError: (error) => {
        this.denial = hasCode(error, "UNAUTHENTICATED") || hasCode(error, "ACCESS_DENIED") ? error : undefined;
        emit({ type: "log-failed", operation: "heartbeat", error });
      },
    });
    this.writer = new DecisionWriter(context, id, () => this.session.abandon());
  }

  /** Every transaction with a lower sequence number has ended. */
  get lowWaterMark(): number {
    return this.#running.values().next().value ?? this.#next;
  }

  /** Numbers a transaction. The caller calls `release` when its end is recorded. */
  issue(): { readonly txId: string; readonly release: () => void } {
    const sequence = this.#next++;
    this.#running.add(sequence);
    const txId = formatTxId({ log: this.log, epoch: this.id, sequence });
    return { txId, release: () => void this.#running.delete(sequence) };
  }

  knows(branch: number): boolean {
    return this.#resources[branch]?.id !== "";
  }

  /** Records a resource that was unreachable at first. It must precede any branch: `outcome` asks only these. */
  async declare(branch: number, resource: ResourceRecord): Promise<void> {
    const { rows } = this.#context;
    await rows.db.transaction(async (tx) => {
      await rows.sessions.fence(tx, this.id);
      const epoch = await rows.get(tx, ["epoch", this.id], isEpochRecord);
      if (epoch !== undefined)
        rows.put(tx, ["epoch", this.id], { ...epoch, resources: epoch.resources.with(branch, resource) });
    });
    this.#resources[branch] = resource;
  }
}

/** tm/fenced-decision. With `beat`, only if that is still the last heartbeat. Resolves with whether it has ended. */
export async function sealEpoch(rows: LogRows, id: string, beat?: number): Promise<boolean> {
  const seal = async (tx: LogTransaction): Promise<boolean> => {
    const session = await rows.sessions.get(id, tx);
    if (session === undefined) return true; // sealed before, or cut off by a restore
    if (beat !== undefined && session.beat !== beat) return false;
    tx.delete(rows.key("session", id));
    tx.delete(rows.key("session", id, "heartbeat"));
    if (await endEpoch(rows, tx, id)) tx.put(rows.key("sealed", id), "");
    return true;
  };
  return await retryIdempotent(() => rows.db.transaction(seal));
}
