/**
 * A node's part in the scrub of a tablet: it computes the digest of its replica, which reads and verifies every row.
 * Leaves  the choice of the tablet and the comparison to `tablet-scrub.ts`.
 *
 * scrub/same-position. The state is frozen while the `scrub` command is applied, so all replicas hash the same prefix
 *     of the log. Only a check that was announced starts, so replaying the log starts none.
 * scrub/bounded-steps. A node computes one digest at a time, in steps of about 1,000 rows, with a pause after each.
 */
import { hasCode } from "../../base/errors.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { digestSteps, type TabletDigest } from "../../keyspace/tablet-statistics.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { Ports } from "../../ports/ports.ts";
import { type CheckRequest, type CheckResponse, type CheckResult, scrubCall } from "../tablets/scrub-call.ts";
import type { TabletEngine } from "../tablets/tablet-engine.ts";
import type { CopyState, TabletReplica, TabletReplicas } from "../tablets/tablet-replicas.ts";
import type { TabletService } from "../tablets/tablet-service.ts";
import { verifyReplica } from "../tablets/verify-replica.ts";

export interface ReplicaCheckerOptions {
  readonly ports: TaskPorts & Pick<Ports, "kernels">;
  readonly calls: NodeCalls;
  readonly settings: ClusterSettings;
  readonly engine: Pick<TabletEngine, "readable">;
  readonly replicas: Pick<TabletReplicas<TabletService>, "get" | "rebuild">;
}

interface Check {
  readonly id: number;
  readonly replica: TabletReplica;
  response: CheckResponse;
  work?: { readonly steps: Iterator<number, TabletDigest>; readonly close: () => void } | undefined;
}

const MIB = 1024 * 1024;
const UNKNOWN: CheckResponse = { result: { type: "unknown" } };

export class ReplicaChecker {
  readonly #options: ReplicaCheckerOptions;
  readonly #task: BackgroundTask;
  #check: Check | undefined;
  readonly #verifications = new WeakMap<TabletReplica, { readonly id: number; copy: CopyState }>();
  #readBytes = 0;

  constructor(options: ReplicaCheckerOptions) {
    this.#options = options;
    const { ports, calls, settings } = options;
    const busyDelayMs = (): number => (1_000 * this.#readBytes) / (settings.get("scrub.mib_per_second") * MIB);
    this.#task = new BackgroundTask(ports, { name: "replica-check", step: () => this.#step(), busyDelayMs });
    scrubCall.handle(calls, (request) => this.#handle(request));
  }

  async close(): Promise<void> {
    await this.#task.close();
    this.#end(UNKNOWN.result);
  }

  async #handle({ type, tablet, check: id }: CheckRequest): Promise<CheckResponse> {
    const { replicas } = this.#options;
    const service = replicas.get(tablet);
    if (service === undefined || this.#task.signal.aborted) return UNKNOWN;
    const { replica, server } = service;
    if (type === "verify") return { ...UNKNOWN, copy: this.#verify(replica, id) };
    if (type === "announce") {
      this.#end(UNKNOWN.result);
      const check: Check = { id, replica, response: { result: { type: "pending" } } };
      this.#check = check;
      replica.machine.onScrub = (applied) => {
        if (applied === id && this.#check === check) this.#freeze(check); // scrub/same-position
      };
      replica.group.hurry();
    }
    const check = this.#check;
    if (check?.id !== id || check.replica !== replica) return UNKNOWN;
    if (type === "start") await server.propose({ type: "scrub", check: id });
    if (type === "rebuild")
      replicas.rebuild(tablet, check.response.result.type === "corrupt" ? "checksum" : "mismatch");
    return check.response;
  }

  #verify(replica: TabletReplica, id: number): CopyState {
    if (replica.isDamaged()) return "damaged";
    const known = this.#verifications.get(replica);
    if (known?.id === id) return known.copy;
    if (!replica.store.isReady) return "unverified";
    const own: { readonly id: number; copy: CopyState } = { id, copy: "unverified" };
    const isStopped = (): boolean =>
      this.#task.signal.aborted || !replica.store.isReady || this.#verifications.get(replica) !== own;
    this.#verifications.set(replica, own);
    const end = (isIntact: boolean): void => {
      if (isIntact) own.copy = "intact";
      else if (this.#verifications.get(replica) === own) this.#verifications.delete(replica);
    };
    verifyReplica(this.#options.ports, replica, isStopped).then(end, (error: unknown) => {
      end(false);
      this.#task.reportError(error, { tablet: replica.tablet });
    });
    return own.copy;
  }

  #freeze(check: Check): void {
    if (check.response.result.type !== "pending") return; // two leaders may each have logged the command
    const { store, group } = check.replica;
    const voters = group.members.flatMap(({ id, role }) => (role === "voter" ? [id] : []));
    const checked = { voters, end: store.range.to === undefined ? null : store.range.to.toHex() };
    try {
      const { state, close } = store.freezeState();
      check.work = { steps: digestSteps(state, undefined, this.#options.ports.kernels), close };
      check.response = { result: { type: "running" }, checked };
      this.#task.wake();
    } catch (error) {
      if (!hasCode(error, "GROUP_OVERLOADED")) throw error;
      check.response = UNKNOWN;
    }
  }

  /** scrub/bounded-steps */
  #step(): StepResult {
    const [work, engine] = [this.#check?.work, this.#options.engine.readable];
    if (work === undefined || engine === undefined) return "idle";
    try {
      const step = engine.withoutReports(() => work.steps.next()); // scrub/majority-decides
      if (step.done !== true) {
        this.#readBytes = step.value;
        return "busy";
      }
      const { crc, rows, bytes } = step.value;
      this.#end({ type: "digest", digest: `${crc}/${rows}/${bytes}` });
    } catch (error) {
      const isCorrupt = hasCode(error, "DATA_CORRUPT");
      this.#end({ type: isCorrupt ? "corrupt" : "unknown" });
      if (!isCorrupt) throw error;
    }
    return "idle";
  }

  #end(result: CheckResult): void {
    const check = this.#check;
    if (check?.work === undefined) return;
    check.work.steps.return?.();
    check.work.close();
    check.work = undefined;
    check.response = { ...check.response, result };
  }
}
