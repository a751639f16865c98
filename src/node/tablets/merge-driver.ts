/**
 * Merges a tablet with its right neighbour when the directory declares it: the driver of `txn/tablet/merge-steps.ts`.
 * Each call does one step. The two tablets and the directory record the merge's progress, so a new leader can resume
 * it. Only the time since the last progress is kept in memory.
 * Owns    querying the neighbour, proposing commands in both tablets, and completing or cancelling the merge in the
 *         directory.
 * Leaves  why each step is safe to `txn/tablet/tablet-merge.ts`; which tablets are merged to `tablet-controller.ts` and
 *         to operators.
 *
 * While a merge is undecided, its right tablet serves no requests. So a merge without progress for two seconds is
 * cancelled.
 */
import type { GroupId } from "../../base/ids.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { Timestamps } from "../../coordination/timestamps/timestamps.ts";
import type { TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { cancelMerge, completeMerge, hasSameEpoch, type TabletMap } from "../../keyspace/tablet-map.ts";
import type { Clock } from "../../ports/clock.ts";
import type { LeftMerge, RightMerge } from "../../txn/tablet/merge-records.ts";
import { type MergeStep, nextMergeStep } from "../../txn/tablet/merge-steps.ts";
import type { TabletServer } from "../../txn/tablet/tablet-server.ts";
import type { TxnLimits } from "../../txn/txn-limits.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";
import type { TabletCall, TabletResponses } from "./tablet-call-wire.ts";
import type { TabletReplica } from "./tablet-replicas.ts";

export interface MergeDriverOptions {
  readonly clock: Clock;
  readonly directory: Directory;
  readonly map: () => TabletMap;
  readonly timestamps: Timestamps;
  readonly calls: TabletCallClient;
  readonly txn: Pick<TxnLimits, "mergeBytesMax" | "mergePartBytes">;
  readonly replica: TabletReplica;
  readonly server: TabletServer;
}

const CALL_MS = 1_000;
const TIMEOUT_MS = 2_000;

export class MergeDriver {
  readonly #options: MergeDriverOptions;
  /** The progress of the current merge, and when it last changed. A retried command is not progress. */
  #progress: { readonly mark: string; readonly atMs: number } | undefined;

  constructor(options: MergeDriverOptions) {
    this.#options = options;
  }

  /** Does the next step of the merge that `descriptor` declares. Returns true if there is more to do soon. */
  async step(descriptor: TabletDescriptor, right: GroupId): Promise<boolean> {
    const { clock, replica, timestamps, txn } = this.#options;
    const left = replica.machine.query({ type: "merge" });
    const other = await this.#callRight({ type: "merge", tablet: right });
    if (left.type !== "merge") return true;
    const nowMs = clock.monotonicMs();
    const mark = `${right} ${progressOf(left.left)} ${progressOf(other?.right)}`;
    if (this.#progress === undefined || (this.#progress.mark !== mark && other !== undefined)) {
      this.#progress = { mark, atMs: nowMs };
    }
    if (other === undefined) return true;
    const shouldProceed = nowMs - this.#progress.atMs < TIMEOUT_MS;
    const at = await timestamps.next(); // taken after both reports
    const declared = { epoch: descriptor.epoch, right };
    await this.#execute(
      nextMergeStep({ declared, left, right: other, shouldProceed, at, limits: txn }),
      descriptor,
      right,
    );
    return true;
  }

  /** Whether the step succeeded is seen at the next call. */
  async #execute(step: MergeStep, descriptor: TabletDescriptor, neighbour: GroupId): Promise<void> {
    const { directory, txn } = this.#options;
    switch (step.type) {
      case "to-left":
        await this.#options.server.propose(step.command);
        return;
      case "to-right":
        await this.#callRight({ type: "propose", tablet: neighbour, command: step.command });
        return;
      case "transfer": {
        const { merge, offset } = step;
        const call = { type: "content", tablet: neighbour, merge, offset, bytesMax: txn.mergePartBytes } as const;
        const bytes = await this.#callRight(call);
        if (bytes !== undefined) await this.#options.server.propose({ type: "merge-part", merge, offset, bytes });
        return;
      }
      case "wait":
        return;
      case "ended": {
        const end = step.isMerged ? completeMerge : cancelMerge;
        // tablet-map/same-declaration
        const update = hasSameEpoch(directory, descriptor) ? end(directory, descriptor.tablet) : undefined;
        if (update !== undefined) await directory.update(update);
        this.#progress = undefined;
        return;
      }
    }
  }

  /** Undefined: no replica has responded. */
  #callRight<Call extends TabletCall>(call: Call): Promise<TabletResponses[Call["type"]] | undefined> {
    const { map, calls } = this.#options;
    return calls.call(map().descriptorOf(call.tablet)?.replicas ?? [], call, CALL_MS);
  }
}

const progressOf = (merge: LeftMerge | RightMerge | undefined): string =>
  merge === undefined ? "-" : Object.values(merge).join("/");
