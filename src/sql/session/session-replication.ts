/** The calls of a session that concern change feeds: the replication protocol, and subscriptions to tables. */
import { newSnapshot } from "../../database/held-snapshot.ts";
import type { ReplicationStream, SqlReplication } from "../contract/replication.ts";
import type { TableSubscriptions } from "../contract/table-changes.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { endLsn } from "../feed/lsn.ts";
import { slotsOfSession } from "../feed/session-slots.ts";
import { SlotStream } from "../feed/slot-stream.ts";
import { authorizeSubscriber, subscribeTable, unsubscribeTables } from "../feed/subscribers.ts";
import { checkSnapshotSettable, enterSnapshot } from "../utility/as-of.ts";

/** Runs `work` as a call of the client. */
type Call = <T>(work: () => Promise<T>) => Promise<T>;

export const subscriptionsOf = (session: SessionContext, call: Call): TableSubscriptions => ({
  subscribe: (table, log, column) => call(() => subscribeTable(session, table, log, column)),
  authorize: (log, written) => call(() => authorizeSubscriber(session, log, written)),
  unsubscribe: (log) => call(() => unsubscribeTables(session, log)),
});

export function replicationOf(session: SessionContext, call: Call): SqlReplication {
  const slots = slotsOfSession(session);
  const { services, database } = session;
  return {
    authorize: () => slots.authorize(),
    identify: () =>
      call(async () => {
        const lsn = endLsn(await newSnapshot(services.transactions));
        return { systemId: systemIdOf(services.cluster ?? ""), lsn, database: database.name };
      }),
    createSlot: ({ name, plugin, isTemporary, usesSnapshot }) =>
      call(async () => {
        if (usesSnapshot) checkSnapshotSettable(session, "CREATE_REPLICATION_SLOT ... (SNAPSHOT 'use')");
        const at = await slots.create(name, plugin, isTemporary);
        if (usesSnapshot) await enterSnapshot(session, at);
        return endLsn(at);
      }),
    dropSlot: (name, waits) => call(() => slots.drop(name, waits)),
    open: async (slot, start, options) =>
      asCalls(await call(() => SlotStream.open(session, slot, start, options)), call),
  };
}

/** Each page is a call, so that it fails once the session has lost the slot, and resets the idle timeout. */
const asCalls = (stream: SlotStream, call: Call): ReplicationStream => ({
  timeoutMs: stream.timeoutMs,
  get sentLsn() {
    return stream.sentLsn;
  },
  get hasMore() {
    return stream.hasMore;
  },
  next: () => call(() => stream.next()),
  wait: (signal) => stream.wait(signal),
  confirm: (lsn) => stream.confirm(lsn),
  close: () => stream.close(),
});

/** A 63-bit number that differs between clusters. */
function systemIdOf(cluster: string): string {
  let hash = 1n;
  for (const letter of cluster) hash = BigInt.asUintN(63, hash * 1_000_003n + BigInt(letter.codePointAt(0) ?? 0));
  return String(hash);
}
