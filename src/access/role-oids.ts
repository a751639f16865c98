/** The built-in roles of SQL, and the OIDs of all roles. */
import { utf8 } from "../base/bytes.ts";
import { hashBytes } from "../base/hash-text.ts";

/** The owner of the built-in objects. A superuser, unless the cluster has a user with this name. */
export const BOOTSTRAP_ROLE = "althing";
export const DATABASE_OWNER = "pg_database_owner";

/** With PostgreSQL's OIDs. */
export const predefinedOids: ReadonlyMap<string, number> = new Map([
  [DATABASE_OWNER, 6_171],
  ["pg_read_all_data", 6_181],
  ["pg_write_all_data", 6_182],
  ["pg_monitor", 3_373],
  ["pg_read_all_settings", 3_374],
  ["pg_read_all_stats", 3_375],
  ["pg_stat_scan_tables", 3_377],
  ["pg_read_server_files", 4_569],
  ["pg_write_server_files", 4_570],
  ["pg_execute_server_program", 4_571],
  ["pg_signal_backend", 4_200],
  ["pg_checkpoint", 4_544],
  ["pg_maintain", 6_337],
]);

export const isPredefinedRole = (name: string): boolean => predefinedOids.has(name);

/** Users have no OIDs, so the OID is a hash of the name: at least 2^30, and the same on every node. */
export const oidOfRole = (name: string): number =>
  name === BOOTSTRAP_ROLE ? 10 : (predefinedOids.get(name) ?? 2 ** 30 + (hashBytes(utf8(name)) >>> 2));
