/**
 * In-memory SQL with the real watchdog, for budget tests. Its monotonic clock is the CPU time of this thread, so
 * timeouts and measurements do not depend on machine load.
 */
import { defaultTimings } from "../../../config/limits.ts";
import { NodeWatchdog } from "../../../host/node-watchdog.ts";
import type { Clock } from "../../../ports/clock.ts";
import type { SqlSession } from "../../contract/sql-session.ts";
import { MemoryServer, type TestSession } from "../../session/testing/memory-server.ts";
import { SqlError } from "../../sql-error.ts";
import type { SqlValue } from "../../values/sql-value.ts";
import { MemoryPool } from "../memory-pool.ts";

export interface Outcome {
  /** "ok", or the SQLSTATE. */
  readonly state: string;
  readonly message: string;
  readonly cpuMs: number;
  /** The longest time between two pauses, in which a node could not have sent a heartbeat. */
  readonly longestStepMs: number;
}

export interface BudgetServerOptions {
  readonly bytesMax?: number;
  readonly statementBytesMax?: number;
  readonly stepMs?: number;
}

/**
 * Measures up to three times while the result is slow. Test files share a process, so one measurement can include the
 * collection of more than a gigabyte of garbage from earlier files. Work that is really slow is slow every time.
 */
export async function measuredAgainIf<T>(isSlow: (outcome: T) => boolean, measure: () => Promise<T>): Promise<T> {
  let outcome = await measure();
  for (let again = 0; again < 2 && isSlow(outcome); again++) outcome = await measure();
  return outcome;
}

export const hasLongStep = ({ longestStepMs }: Outcome): boolean => longestStepMs >= defaultTimings.electionMs;
export const outlastsElection = ({ cpuMs }: Outcome): boolean => cpuMs >= defaultTimings.electionMs;

export class BudgetServer {
  readonly pool: MemoryPool;
  readonly #memory = new MemoryServer();
  readonly #watchdog = new NodeWatchdog();
  readonly #server: ReturnType<MemoryServer["newServer"]>;
  #pausedMs = 0;
  #longestStepMs = 0;

  constructor({ bytesMax = 2 ** 30, statementBytesMax = bytesMax / 2, stepMs = 400 }: BudgetServerOptions = {}) {
    const simulated = this.#memory.cluster.link.clock;
    const clock: Clock = {
      monotonicMs: () => this.#watchdog.cpuMs(),
      wallMs: () => simulated.wallMs(),
      timer: (delayMs, callback) => simulated.timer(delayMs, callback),
      afterIteration: (callback) => simulated.afterIteration(callback),
      laterIteration: (callback) => simulated.laterIteration(callback),
      sliceUnits: simulated.sliceUnits,
    };
    this.pool = new MemoryPool({ bytesMax, statementBytesMax });
    this.#server = this.#memory.newServer(2, {
      clock,
      pool: this.pool,
      steps: { watchdog: this.#watchdog, stepMsMax: () => stepMs },
      pause: () => Promise.resolve(this.#endStep()),
    });
  }

  connect(): Promise<TestSession> {
    return this.#memory.connect(this.#server);
  }

  until<T>(work: T | Promise<T>): Promise<T> {
    return this.#memory.until(work);
  }

  #endStep(): void {
    const nowMs = this.#watchdog.cpuMs();
    this.#longestStepMs = Math.max(this.#longestStepMs, nowMs - this.#pausedMs);
    this.#pausedMs = nowMs;
  }

  /** Runs a statement as a client does, including the text of its result. */
  async measure({ session }: TestSession, text: string, parameters: readonly SqlValue[] = []): Promise<Outcome> {
    const fromMs = this.#watchdog.cpuMs();
    [this.#pausedMs, this.#longestStepMs] = [fromMs, 0];
    const { state, message } = await this.#memory.until(
      this.#run(session, text, parameters).then(
        () => ({ state: "ok", message: "" }),
        (error: unknown) => {
          session.fail();
          const { sqlState, message } = error instanceof SqlError ? error : new SqlError("XX000", String(error));
          return { state: sqlState, message: message.slice(0, 100) };
        },
      ),
    );
    this.#endStep();
    await this.#memory.until(session.sync());
    return { state, message, cpuMs: this.#pausedMs - fromMs, longestStepMs: this.#longestStepMs };
  }

  async #run(session: SqlSession, text: string, parameters: readonly SqlValue[]): Promise<void> {
    await session.prepare("", text, []);
    await session.bind("", "", parameters);
    const result = await session.execute("", 0, true);
    if (result.type === "copy-out") while ((await result.next()) !== undefined);
    if (result.type !== "rows") return;
    const { environment } = session;
    for (let rows = await result.next(); rows !== undefined; rows = await result.next()) {
      for (const row of rows) {
        if (environment.budget.isDue) await environment.budget.pause();
        for (const [i, value] of row.entries()) if (value !== null) result.columns[i]?.type.textOf(value, environment);
      }
    }
  }
}
