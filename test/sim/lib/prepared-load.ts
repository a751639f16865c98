/**
 * The lists of `sql-load.ts`, with a transaction manager: half of the transactions are prepared, wait, and are finished
 * at any node. The checker of the lists finds partial commits, visible rollbacks and cycles.
 *
 * What must hold besides (prepared/stays, prepared/always-found): once PREPARE has succeeded, the transaction exists
 * until the manager's first attempt to finish it, and that attempt never fails with a conflict.
 */
import { assert } from "../../../src/base/assert.ts";
import { hasState } from "../../../src/sql/sql-error.ts";
import type { Client, Load, LoadOptions } from "./keyspace-loads.ts";
import { committing, type Ending, inSession, rowsOf, sqlLoad } from "./sql-load.ts";

export interface PreparedTally {
  committed: number;
  rolledBack: number;
}

/** Longer than the history of a run, and sometimes than the timeout of a gateway. */
const WAITS_MS = [0, 0, 0, 50, 300, 2_000, 7_000];
const FINISH_MS = 120_000;

export function preparedLoad(options: LoadOptions): Load & { readonly tally: PreparedTally } {
  const tally: PreparedTally = { committed: 0, rolledBack: 0 };
  /** Transactions whose PREPARE had an unknown outcome. They may appear at any time. */
  const orphans = new Set<unknown>();
  let count = 0;
  let isEnding = false;

  const finish = async (client: Client, gid: string, action: "commit" | "rollback"): Promise<void> => {
    for (let mayHaveEnded = false; ; await client.sleep(100)) {
      const { end, value: error } = await inSession(
        client,
        (session) =>
          rowsOf(session, `${action} prepared '${gid}'`).then(
            () => undefined,
            (thrown: unknown) => (hasState(thrown, "42704", "40001") ? thrown : Promise.reject(thrown as Error)),
          ),
        { timeoutMs: FINISH_MS },
      );
      assert(error === undefined || (mayHaveEnded && hasState(error, "42704")), "prepared/stays", { gid, error });
      if (end === "committed") return;
      mayHaveEnded ||= end === "unknown";
    }
  };

  /** True if no orphan was found. */
  const removeOrphans = async (client: Client): Promise<boolean> => {
    const { value } = await inSession(
      client,
      async (session) => {
        const found = (await rowsOf(session, "select gid from pg_prepared_xacts")).filter(([gid]) => orphans.has(gid));
        for (const [gid] of found) {
          await rowsOf(session, `rollback prepared '${gid as string}'`).catch((error: unknown) => {
            if (!hasState(error, "42704")) throw error;
          });
        }
        return found.length === 0;
      },
      { timeoutMs: FINISH_MS },
    );
    return value === true;
  };

  const ending: Ending = async (client, work) => {
    const limited: typeof work = async (session) => {
      await rowsOf(session, "set lock_timeout = '3s'");
      return await work(session);
    };
    if (isEnding || client.random.chance(0.5)) return await committing(client, limited);
    const gid = `größe ${++count}`;
    const prepared = await inSession(
      client,
      async (session) => {
        const value = await limited(session);
        await rowsOf(session, `prepare transaction '${gid}'`);
        return value;
      },
      { timeoutMs: FINISH_MS },
    );
    if (prepared.end === "unknown") orphans.add(gid);
    if (prepared.end !== "committed") return { end: "aborted" };
    await client.sleep(client.random.pick(WAITS_MS));
    const isCommit = client.random.chance(0.8);
    await finish(client, gid, isCommit ? "commit" : "rollback");
    tally[isCommit ? "committed" : "rolledBack"]++;
    return isCommit ? prepared : { end: "aborted" };
  };

  const lists = sqlLoad(options, { ending, ddlTimeout: "3s" });
  return {
    tally,
    step: async (client) => {
      if (orphans.size > 0) await removeOrphans(client);
      return await lists.step(client);
    },
    last: async (client) => {
      isEnding = true;
      return (await removeOrphans(client)) && (await lists.last(client));
    },
    check: () => lists.check(),
  };
}
