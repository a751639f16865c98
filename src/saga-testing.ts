/**
 * `althing/saga/testing`: unit tests for sagas, with virtual time and crash injection. It works with any test runner.
 *
 * ```ts
 * import { crashEverywhere } from "althing/saga/testing";
 *
 * test("the customer is charged once", () =>
 *   crashEverywhere(async (rehearse) => {
 *     const bank = new FakeBank();
 *     const end = await rehearse(orderSaga(bank), { item: "chair" });
 *     expect(end.status).toBe("completed");
 *     expect(bank.charges).toHaveLength(1);
 *   }));
 * ```
 */
import { openDatabase } from "./database/database.ts";
import type { Database } from "./database/database-api.ts";
import { MemoryTransactions } from "./database/memory-transactions.ts";
import { NodeClock } from "./host/node-clock.ts";
import { NodeRandom } from "./host/node-random.ts";
import { savepointScope } from "./host/savepoint-scope.ts";
import type { Saga } from "./saga/context.ts";
import { type Rehearsal, type RehearsalOptions, rehearse as rehearseIn } from "./saga/rehearsal/rehearse.ts";
import { type ExportedRun, type ReplayedRun, replayRun } from "./saga/rehearsal/replay.ts";
import type { AnySaga } from "./saga/saga.ts";

export type { Rehearsal, RehearsalOptions } from "./saga/rehearsal/rehearse.ts";
export type { ExportedRun, ReplayedRun } from "./saga/rehearsal/replay.ts";

/**
 * Creates an in-memory database for `ctx.tx`, which a test can seed and inspect.
 *
 * ```ts
 * const db = memoryDatabase();
 * await db.put("seats", 3);
 * await rehearse(booking, { seats: 2 }, { db });
 * expect(await db.get("seats")).toBe(1);
 * ```
 */
export const memoryDatabase = (): Database =>
  openDatabase(new MemoryTransactions(), { clock: new NodeClock(), random: new NodeRandom(), savepointScope });

const clock = new NodeClock();
const real = {
  newDatabase: memoryDatabase,
  tick: (): Promise<void> => new Promise((resolve) => setImmediate(resolve)),
  afterMicrotasks: (callback: () => void): void => clock.afterMicrotasks(callback),
  nowMs: (): number => performance.now(),
};

export type Rehearse = <I, O>(saga: Saga<I, O>, input: I, options?: RehearsalOptions<O>) => Promise<Rehearsal<O>>;

/** Runs a saga once in virtual time and resolves with its outcome, also if the saga fails. */
export const rehearse: Rehearse = (saga, input, options = {}) => rehearseIn(saga, input, options, real);

/**
 * Replays a run from `althing saga export` against the current code, without executing any step. `difference` describes
 * the first incompatibility, which would park the run.
 *
 * ```ts
 * for (const line of journals.trim().split("\n")) expect((await replay([order],
 * JSON.parse(line))).difference).toBeUndefined(); ```
 */
export const replay = (sagas: readonly AnySaga[], run: ExportedRun): Promise<ReplayedRun> =>
  replayRun(sagas, run, real);

/**
 * Runs `test` without faults, then once with a crash at each crash point, and finally with a replay after every write.
 * `test` must call the `rehearse` that it receives exactly once, with fresh fakes. If it throws, the message of the
 * error is prefixed with the crash point.
 */
export async function crashEverywhere(test: (rehearse: Rehearse) => Promise<void>): Promise<void> {
  let points = 0;
  const run = async (where: string, how: { readonly crash?: number; readonly replay?: boolean }): Promise<void> => {
    try {
      await test(async (saga, input, options = {}) => {
        const end = await rehearse(saga, input, { ...options, ...how });
        if (how.crash === undefined && how.replay === undefined) points = end.points;
        return end;
      });
    } catch (error) {
      if (error instanceof Error) error.message = `${where}: ${error.message}`;
      throw error;
    }
  };
  await run("without a crash", {});
  for (let crash = 0; crash < points; crash++) await run(`the process died at point ${crash} of ${points}`, { crash });
  await run("with a replay after every write", { replay: true });
}
