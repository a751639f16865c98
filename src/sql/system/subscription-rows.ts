/** The subscriptions of the session's database in the system catalog. */
import { oidOfRole } from "../../access/role-oids.ts";
import type { Subscription } from "../contract/import-session.ts";
import { throwAsSqlError } from "../execution/saga-writes.ts";
import { parseLsn } from "../values/lsn-type.ts";
import type { SystemCall, SystemPart, SystemRow } from "./system-part.ts";

const POSTGRES_EPOCH_MS = 946_684_800_000;

async function subscriptionsOf({ execution: { owner } }: SystemCall): Promise<readonly Subscription[]> {
  const all = await (await owner.services.subscriptions?.())?.list().catch(throwAsSqlError);
  return all?.filter(({ database }) => database === owner.database.name) ?? [];
}

const each =
  (rowOf: (subscription: Subscription, call: SystemCall) => SystemRow) =>
  async (call: SystemCall): Promise<readonly SystemRow[]> =>
    (await subscriptionsOf(call)).map((it) => ({ subid: it.oid, subname: it.name, ...rowOf(it, call) }));

async function tableRows(call: SystemCall): Promise<readonly SystemRow[]> {
  const rows: SystemRow[] = [];
  for (const { id, oid } of await subscriptionsOf(call)) {
    const tables = await (await call.execution.owner.services.subscriptions?.())?.tables(id).catch(throwAsSqlError);
    for (const { schema, name, lsn } of tables ?? []) {
      const srrelid = call.catalog.relation(name, [schema])?.oid;
      const state = lsn === null ? { srsubstate: "i" } : { srsubstate: "r", srsublsn: parseLsn(lsn) };
      if (srrelid !== undefined) rows.push({ srsubid: oid, srrelid, ...state });
    }
  }
  return rows;
}

export const subscriptionPart: SystemPart = {
  liveRows: {
    pg_subscription: each((it, { execution: { owner } }) => ({
      ...{ oid: it.oid, subdbid: owner.database.oid, subowner: oidOfRole(it.owner), subenabled: it.isEnabled },
      ...{ subskiplsn: parseLsn(it.skipLsn ?? "0/0"), subtwophasestate: "d", subdisableonerr: it.disablesOnError },
      ...{ subslotname: it.slot, subsynccommit: it.synchronousCommit ?? "off", subpublications: it.publications },
      ...{ substream: "f", suborigin: "any", subrunasowner: true, subpasswordrequired: true },
      subconninfo: owner.roles.authority.isSuperuser ? it.connection : "",
    })),
    pg_subscription_rel: tableRows,
    pg_stat_subscription: each(({ lsn, streamedAtMs }) => {
      if (lsn === null || streamedAtMs === undefined) return {};
      const time = BigInt(streamedAtMs - POSTGRES_EPOCH_MS) * 1_000n;
      return {
        worker_type: "apply",
        received_lsn: parseLsn(lsn),
        latest_end_lsn: parseLsn(lsn),
        latest_end_time: time,
      };
    }),
    pg_stat_subscription_stats: each(({ errors }) => ({
      apply_error_count: errors.apply,
      sync_error_count: errors.sync,
    })),
  },
};
