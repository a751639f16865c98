/** The worker thread of `standby-heartbeat.ts`. It connects to the journal when a heartbeat is first overdue. */
import { parentPort, workerData } from "node:worker_threads";
import { hasCode } from "../../base/errors.ts";
import { workerTimings } from "../../saga/engine/engine-options.ts";
import type { Journal } from "../../saga/journal.ts";
import { type HeartbeatState, type JournalAddress, sharedClockMs } from "./standby-heartbeat.ts";

const { beatMs } = workerTimings;
/** Heartbeats of this thread are numbered from here, so that they differ from those of the main thread. */
const FIRST_BEAT = 2 ** 30;

const connect = await loadConnector(workerData as JournalAddress); // set by `standby-heartbeat.ts`
let journal: Pick<Journal, "beat"> | undefined;
let beats = FIRST_BEAT;
let current: HeartbeatState | undefined;
let timer: NodeJS.Timeout | undefined;

parentPort?.on("message", (state: HeartbeatState) => {
  current = state;
  clearTimeout(timer);
  timer = setTimeout(() => void beat(state), Math.max(1, state.atMs + 2 * beatMs - sharedClockMs()));
});

async function beat(state: HeartbeatState): Promise<void> {
  if (state.worker === undefined || sharedClockMs() > state.atMs + state.blockMsMax) return;
  try {
    journal ??= await connect();
    await journal.beat(state.worker, ++beats);
  } catch (error) {
    if (hasCode(error, "SESSION_EXPIRED")) return; // the main thread gets the same errors, and reports them
  }
  if (current === state) timer = setTimeout(() => void beat(state), beatMs);
}

/** Loads the modules in advance, because on a busy machine that can take longer than a lease. */
async function loadConnector(address: JournalAddress): Promise<() => Promise<Journal>> {
  if ("postgres" in address) {
    const { PgLink } = await import("../../host/postgres/pg-link.ts");
    const { PostgresJournal } = await import("../../saga/journals/postgres/postgres-journal.ts");
    const opened = new PostgresJournal(await PgLink.open(address.postgres));
    return () => Promise.resolve(opened);
  }
  const { openDatabase } = await import("../../database/database.ts");
  const { NodeClock } = await import("../../host/node-clock.ts");
  const { NodeRandom } = await import("../../host/node-random.ts");
  const { DatabaseJournal } = await import("../../saga/journals/database-journal.ts");
  const { openRemoteTransactions } = await import("../remote-database.ts");
  const ports = { clock: new NodeClock(), random: new NodeRandom() };
  const { urls, credentials, namespace } = address;
  return async () =>
    new DatabaseJournal(openDatabase(await openRemoteTransactions(urls, credentials), ports), undefined, namespace);
}
