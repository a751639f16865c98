/**
 * What monitors and administration tools ask about the server. A node answers like a primary without standbys, WAL
 * archive, log files or background writer.
 */

import { SqlError } from "../sql-error.ts";
import { inetOf } from "./activity-rows.ts";
import { zeros } from "./statistics-rows.ts";
import { type SystemCall, type SystemPart, type SystemRow, systemFunction, tableFunction } from "./system-part.ts";

const startOf = ({ execution }: SystemCall): bigint => execution.owner.services.startedAt;

/** The only row of a view that counts work which no node does. */
const idleRow =
  (counters: string) =>
  (call: SystemCall): readonly SystemRow[] => [{ ...zeros(counters), stats_reset: startOf(call) }];

function notInRecovery(): never {
  throw new SqlError("55000", "recovery is not in progress", {
    hint: "Recovery control functions can only be executed during recovery.",
  });
}

/** Cluster settings apply at once, so there is nothing to reload. */
function reloadSettings({ execution }: SystemCall): boolean {
  execution.owner.roles.authority.requireAdministrator("permission denied for function pg_reload_conf");
  return true;
}

export const serverPart: SystemPart = {
  liveRows: {
    pg_stat_bgwriter: idleRow("buffers_clean maxwritten_clean buffers_alloc"),
    pg_stat_checkpointer: idleRow(
      "num_timed num_requested restartpoints_timed restartpoints_req restartpoints_done write_time sync_time " +
        "buffers_written",
    ),
    pg_stat_archiver: idleRow("archived_count failed_count"),
    pg_stat_database_conflicts: async ({ execution }) =>
      (await execution.owner.services.store.databases()).map(({ oid, name }) => ({
        datid: oid,
        datname: name,
        ...zeros("confl_tablespace confl_lock confl_snapshot confl_bufferpin confl_deadlock confl_active_logicalslot"),
      })),
  },
  functions: [
    systemFunction("pg_postmaster_start_time() timestamptz", startOf),
    systemFunction("pg_conf_load_time() timestamptz", startOf),
    systemFunction("pg_reload_conf() bool", reloadSettings),
    systemFunction("inet_server_addr() inet", ({ execution }) =>
      inetOf(execution, execution.owner.activity.client.server?.address),
    ),
    systemFunction("inet_server_port() int4", ({ execution }) => execution.owner.activity.client.server?.port),
    tableFunction("pg_listening_channels()", "pg_listening_channels text", ({ execution }) =>
      Array.from(execution.owner.channels, (channel) => [channel]),
    ),
    ...[
      "pg_is_wal_replay_paused() bool",
      "pg_get_wal_replay_pause_state() text",
      "pg_wal_replay_pause() void",
      "pg_wal_replay_resume() void",
    ].map((signature) => systemFunction(signature, notInRecovery)),
    ...[
      "pg_last_wal_receive_lsn() pg_lsn",
      "pg_last_wal_replay_lsn() pg_lsn",
      "pg_last_xact_replay_timestamp() timestamptz",
      "pg_current_logfile() text",
      "pg_current_logfile(text) text",
    ].map((signature) => systemFunction(signature, () => null)),
  ],
};
