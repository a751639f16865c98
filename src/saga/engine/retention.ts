/**
 * When the runs that a worker ends expire, and which expired runs it may delete.
 * Leaves  the deletion itself to `Journal.purge`.
 *
 * saga-retention/own. A run expires after the `retentionMs` of the worker that has ended it, whichever worker deletes
 *     it. One that was cancelled before it began has no such worker. It gets the retention of a worker that has
 *     registered its saga, and at least the default from any other.
 * saga-retention/awaited. A child stays until its parent has recorded its outcome. The parent would otherwise start it
 *     again, without the records that make its transactions exactly-once.
 * saga-retention/two-clocks. An expiry counts from the later of the worker's and the journal's clock, and has passed
 *     when both say so. So one wrong clock deletes no run early.
 */
import { AlthingError } from "../../base/errors.ts";
import { withDeadline } from "../../ports/deadline.ts";
import { storedTime } from "../admission/due-list.ts";
import { type DueRun, instanceOf, type Purge } from "../journal.ts";
import { type AwaitsStep, awaitedSteps } from "../run/awaited-steps.ts";
import { type EnginePorts, type EngineSettings, RETENTION_MS, sizesOf, workerTimings } from "./engine-options.ts";

/** An expired run that is still needed is checked again after the retention, but no later than this. */
const RECHECK_MS_MAX = 86_400_000;
/** The history of a parent may be in a home without a quorum (saga-home/isolated). */
const READ_TIMEOUT_MS = 10_000;

export class Retention {
  readonly #ports: EnginePorts;
  readonly #settings: EngineSettings;
  /** The journal's clock minus the monotonic one. Undefined: it has no clock of its own. */
  #offsetMs: number | undefined;

  constructor(ports: EnginePorts, settings: EngineSettings) {
    this.#ports = ports;
    this.#settings = settings;
  }

  /** Reads the journal's clock, and resolves with a time that has passed on both clocks. */
  async readTime(): Promise<number> {
    const { journal, clock } = this.#ports;
    if (journal.now === undefined) return Math.floor(clock.wallMs());
    const journalMs = await journal.now();
    this.#offsetMs = journalMs - clock.monotonicMs();
    return Math.floor(Math.min(journalMs, clock.wallMs())); // saga-retention/two-clocks
  }

  /** The expiry of a run that ends now. Undefined: this process does not know the application's retention. */
  get expiresMs(): number | undefined {
    if (this.#settings.purges === false) return undefined;
    const { clock } = this.#ports;
    const journalMs = this.#offsetMs === undefined ? 0 : this.#offsetMs + clock.monotonicMs();
    return storedTime(Math.floor(Math.max(clock.wallMs(), journalMs)) + this.#settings.retentionMs);
  }

  /** Deletes the runs that have expired. Fails as `Journal.purge`. */
  async purge(isStopped: () => boolean): Promise<void> {
    const { retentionMs, sagas, timings = workerTimings } = this.#settings;
    if (((await this.#ports.journal.restoredMs?.()) ?? 0) > 0) return; // restore-hold/until-released
    const nowMs = await this.readTime();
    const recheckMs = storedTime(nowMs + Math.max(timings.purgeMs, Math.min(retentionMs, RECHECK_MS_MAX)));
    const awaits = this.#awaitedSteps();
    const keepsUntil = async ({ id, saga, seed, parent, hasExpiry }: DueRun): Promise<number | undefined> => {
      // saga-retention/own
      if (!hasExpiry && retentionMs < RETENTION_MS && !sagas.some(({ name }) => name === saga))
        return storedTime(nowMs + RETENTION_MS - retentionMs);
      // saga-retention/awaited
      const isAwaited = parent !== undefined && (await awaits(parent))(instanceOf(seed), id.slice(parent.length + 1));
      return isAwaited ? recheckMs : undefined;
    };
    const purge: Purge = { nowMs, endedMs: storedTime(nowMs - retentionMs), recheckMs, keepsUntil };
    while (!isStopped() && (await this.#ports.journal.purge(purge, sizesOf(this.#ports).page)));
  }

  /** Reads each run once, because it may have thousands of children. An outcome that is recorded later only waits. */
  #awaitedSteps(): (run: string) => Promise<AwaitsStep> {
    const known = new Map<string, Promise<AwaitsStep>>();
    return (run) => known.getOrInsertComputed(run, () => this.#readSteps(run));
  }

  /** A run that cannot be read awaits every step. */
  async #readSteps(run: string): Promise<AwaitsStep> {
    const { journal, clock } = this.#ports;
    const read = (): Promise<AwaitsStep> => awaitedSteps(journal, run);
    try {
      return await withDeadline(clock, `read the run ${run}`, { timeoutMs: READ_TIMEOUT_MS }, read);
    } catch (error) {
      if (error instanceof AlthingError) return () => true;
      throw error;
    }
  }
}
