/**
 * The background work of a manager: it watches the other managers, seals the epochs of dead ones, serves requests for
 * scans, and collects old rows.
 * Leaves  the branches to `resource-scanner.ts`.
 *
 * tm/takeover-bound. (I4) With a live manager that reaches their resources, the locks of a dead manager are released
 *     after the TTL, two polls and one scan: about 3.6 s.
 */
import { AssertionError } from "../base/assert.ts";
import { ExpiryTracker } from "../database/liveness.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import { noopObserver } from "../ports/observer.ts";
import { type Epoch, sealEpoch } from "./log/epoch.ts";
import { SESSION_TIMINGS } from "./log/log-rows.ts";
import { isRequestList, parseRecord, type ResourceScan, type ScanRequest } from "./log/records.ts";
import { Collector, TICK_MS } from "./log/retention.ts";
import type { ManagedResource } from "./managed-resource.ts";
import type { ManagerContext } from "./manager-settings.ts";
import { ResourceScanner } from "./resource-scanner.ts";

const POLL_MS = 300;
/** A poll that takes longer suggests an outage of the log, during which no manager could send heartbeats. */
const SLOW_POLL_MS = 1_000;
const GRACE_MS = 2_000;
/** The delay of a second scan after a takeover or a failed rollback, for a prepare that was still in flight. */
const RESCAN_MS = 1_000;

export interface RecoveryHost {
  readonly resources: readonly ManagedResource[];
  /** The latest epoch of this manager. It may be lost. */
  epoch(): Epoch;
  isRunning(txId: string): boolean;
}

export class Recovery {
  readonly #context: ManagerContext;
  readonly #host: RecoveryHost;
  readonly #tracker: ExpiryTracker;
  readonly #scanners: readonly ResourceScanner[];
  readonly #tasks: readonly BackgroundTask[];
  /** The counter of epochs and the live sessions at the last poll. */
  #members = "";
  #served: ReadonlySet<string>;
  #hasFailed = false;

  /** `earlier`: the requests from before this manager's first epoch, which do not wait for it. */
  constructor(context: ManagerContext, host: RecoveryHost, earlier: readonly ScanRequest[]) {
    const { clock } = context;
    this.#context = context;
    this.#host = host;
    this.#tracker = new ExpiryTracker(clock);
    this.#served = new Set(earlier.map(({ id }) => id));
    const scannerHost = { ...host, log: () => host.epoch().log };
    this.#scanners = host.resources.map((managed) => new ResourceScanner(context, managed, scannerHost));
    const collector = new Collector(context);
    const task = (name: string, intervalMs: number, work: () => Promise<StepResult>): BackgroundTask => {
      const step = (): Promise<StepResult> => work().catch((error: unknown) => this.#failed(name, error));
      const started = new BackgroundTask({ clock, observer: noopObserver }, { name: `tm-${name}`, intervalMs, step });
      started.wake();
      return started;
    };
    this.#tasks = [
      task("poll", POLL_MS, () => this.#poll()),
      task("collect", TICK_MS, () => collector.step(host.epoch())),
    ];
  }

  scan(dryRun: boolean): Promise<readonly ResourceScan[]> {
    return Promise.all(this.#scanners.map((scanner) => scanner.scan(dryRun)));
  }

  scanSoon({ branch }: ManagedResource): void {
    this.#scanners[branch]?.wake(RESCAN_MS);
  }

  stop(): void {
    for (const part of [...this.#tasks, ...this.#scanners]) part.stop();
  }

  async #poll(): Promise<StepResult> {
    const { rows, clock, emit, lifetime } = this.#context;
    const startMs = clock.monotonicMs();
    const { header, requests, sessions, invalid } = await rows.db.snapshot(async (snapshot) => {
      const [header, requests] = await snapshot.getMany([rows.key("log"), rows.key("requests")]);
      return { header, requests: parseRecord(requests, isRequestList) ?? [], ...(await rows.sessions.scan(snapshot)) };
    });
    if (this.#hasFailed || clock.monotonicMs() - startMs > SLOW_POLL_MS) this.#tracker.grantGrace(GRACE_MS);
    this.#hasFailed = false;
    this.#tracker.retain(sessions);
    const { id: own, session: ownSession } = this.#host.epoch();
    const live: string[] = [];
    for (const session of sessions) {
      const isOwn = session.id === own && !ownSession.lost.aborted;
      const isOverdue = !isOwn && this.#tracker.isOverdue(session, SESSION_TIMINGS.ttlMs);
      if (isOverdue && (await sealEpoch(rows, session.id, session.beat)))
        emit({ type: "manager-expired", epoch: session.id });
      else live.push(session.id);
    }
    for (const key of invalid) await rows.sessions.deleteInvalid(key);
    // The header reveals a manager that came and went between two polls
    const members = `${header} ${live.join()}`;
    if (members !== this.#members) {
      this.#members = members;
      for (const scanner of this.#scanners) scanner.wake();
      void lifetime.sleep(RESCAN_MS).then(() => {
        for (const scanner of this.#scanners) scanner.wake();
      });
    }
    for (const request of requests) if (!this.#served.has(request.id)) void this.#serve(request);
    this.#served = new Set(requests.map(({ id }) => id));
    return "idle";
  }

  async #serve({ id, dryRun }: ScanRequest): Promise<void> {
    const { rows } = this.#context;
    try {
      const scans = await this.scan(dryRun);
      const epoch = this.#host.epoch().id;
      await rows.db.transaction(async (tx) => {
        const requests = await rows.get(tx, ["requests"], isRequestList);
        if (requests?.some((request) => request.id === id) !== true) return; // the report would never be deleted
        rows.put(tx, ["report", id, epoch], scans.length);
        for (const [index, scan] of scans.entries()) rows.put(tx, ["report", id, epoch, index], scan);
      });
    } catch (error) {
      this.#failed("report", error);
      this.#served = new Set([...this.#served].filter((other) => other !== id));
    }
  }

  #failed(operation: string, error: unknown): StepResult {
    if (error instanceof AssertionError) throw error;
    this.#hasFailed ||= operation === "poll";
    this.#context.emit({ type: "log-failed", operation, error });
    return "idle";
  }
}
