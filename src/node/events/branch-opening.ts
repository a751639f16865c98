/**
 * Prepares a branch at its first opening, so that nothing that it has inherited acts for the parent.
 * Leaves  the rows that a branch does not inherit at all to the fork, and the journals to `inherited-runs.ts`.
 *
 * branch-opening/no-slots. The replication slots of the parent are dropped, and the log of each subscription begins
 *     empty: the parent delivers its own backlog.
 * branch-opening/before-workers. No client but SQL and files commits a transaction before the inherited runs are
 *     paused. Those two need not wait, because the time grows with the number of runs.
 */
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import type { Ports } from "../../ports/ports.ts";
import { branchMark, putBranchMark } from "../../saga/journals/branch-mark.ts";
import { stopInherited } from "../../saga/journals/inherited-runs.ts";
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import type { PlainTransaction, TransactionService } from "../../txn/transaction-service.ts";
import type { Branch, BranchKeyspace } from "../branches/branch.ts";
import {
  bucketOf,
  rowsBelow,
  SUBSCRIPTIONS,
  type Subscription,
  subscriptionKey,
  subscriptionRows,
} from "./subscription-rows.ts";
import { dropSlots } from "./table-logs.ts";

export interface BranchOpening {
  readonly branch: Pick<Branch, "resumesRuns" | "resumesSchedules" | "hasFiles">;
  readonly keyspace: BranchKeyspace;
  /** That of the branch. It is used only if the parent had replication slots. */
  readonly sql: Pick<SqlServer, "open" | "databases">;
  readonly ports: Pick<Ports, "clock" | "random">;
}

export interface PreparedBranch {
  /** branch-opening/before-workers: its transactions wait for `runsPaused`. */
  readonly keyspace: BranchKeyspace;
  /** Fails as transactions do; the next call tries again. */
  runsPaused(): Promise<void>;
}

/** Idempotent, also on several nodes at once. Fails as transactions do. */
export async function prepareBranch(opening: BranchOpening): Promise<PreparedBranch> {
  const { branch, keyspace } = opening;
  const { database } = keyspace;
  const mark = await branchMark(database);
  if (mark?.isComplete === true) return { keyspace, runsPaused: () => Promise.resolve() };
  if (mark === undefined) await restartLogs(opening);
  let isPaused = false;
  let pausing: Promise<void> | undefined;
  const runsPaused = (): Promise<void> =>
    (pausing ??= stopInherited(database, branch).then(
      () => void (isPaused = true),
      (error: unknown) => {
        pausing = undefined;
        throw error;
      },
    ));
  runsPaused().catch(() => undefined); // the first client that needs it gets the error
  const { service } = keyspace;
  const waiting: TransactionService = {
    ...service,
    begin: (...options) => (isPaused ? service.begin(...options) : after(runsPaused, service.begin(...options))),
    readNow: (read) => (isPaused ? service.readNow?.(read) : undefined),
    readOnce: async (keys, at) => (isPaused ? await service.readOnce?.(keys, at) : undefined),
  };
  return {
    runsPaused,
    keyspace: {
      service: waiting,
      database: database.through(() => waiting),
      ended: keyspace.ended,
      replicasAt: (key) => keyspace.replicasAt(key),
      get descriptors() {
        return keyspace.descriptors;
      },
      get tabletCount() {
        return keyspace.tabletCount;
      },
    },
  };
}

/** branch-opening/no-slots */
async function restartLogs({ branch, keyspace, sql, ports }: BranchOpening): Promise<void> {
  const { database, service } = keyspace;
  const logs = new ChangeLogs(service, ports);
  // Another node may finish first, and a client then create a slot.
  const isOpen = async (): Promise<boolean> => (await branchMark(database)) === undefined;
  if ((await logs.statuses("slot")).length > 0) await dropSlots(sql, isOpen);
  await retryIdempotent(() =>
    database.withValues(subscriptionRows, "reserved").transaction(async (tx) => {
      if ((await branchMark(tx)) !== undefined) return;
      for (const subscription of await rowsBelow<Subscription>(tx, SUBSCRIPTIONS)) {
        const { name, log } = subscription;
        if (!branch.hasFiles && bucketOf(subscription) !== undefined) {
          tx.delete(subscriptionKey(name));
          logs.drop(tx, log);
        } else await logs.restart(tx, log);
      }
      putBranchMark(tx, { pausesSchedules: !branch.resumesSchedules, isComplete: false });
    }),
  );
}

function after(ready: () => Promise<void>, inner: PlainTransaction): PlainTransaction {
  return {
    run: (writes, step) => ready().then(() => inner.run(writes, step)),
    commit: (writes) => ready().then(() => inner.commit(writes)),
    abort: () => inner.abort(),
  };
}
