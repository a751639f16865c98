/** The objects of pg_stat_statements. `system/statement-rows.ts` implements them. */
import { declared, type ExtensionContents } from "./define-extension.ts";

const listOf = (type: string, names: string): readonly string[] => names.split(" ").map((name) => `${name} ${type}`);
const timesOf = (phase: string): readonly string[] =>
  ["total", "min", "max", "mean", "stddev"].map((name) => `${name}_${phase}_time float8!`);
const blocksOf = (kind: string, events: string): readonly string[] =>
  events.split(" ").map((event) => `${kind}_blks_${event} int8!`);

/** Those of version 1.11. Planning, blocks, WAL and JIT are not measured: they are zero, as when tracking is off. */
const columns = (): string =>
  [
    "userid oid, dbid oid, toplevel bool, queryid int8, query text, plans int8!",
    ...timesOf("plan"),
    "calls int8",
    ...timesOf("exec"),
    "rows int8",
    ...["shared", "local"].flatMap((kind) => blocksOf(kind, "hit read dirtied written")),
    ...blocksOf("temp", "read written"),
    ...["shared", "local", "temp"].flatMap((kind) => listOf("float8!", `${kind}_blk_read_time ${kind}_blk_write_time`)),
    "wal_records int8!, wal_fpi int8!, wal_bytes numeric, jit_functions int8!, jit_generation_time float8!",
    ...["inlining", "optimization", "emission", "deform"].map(
      (step) => `jit_${step}_count int8!, jit_${step}_time float8!`,
    ),
    "stats_since timestamptz, minmax_stats_since timestamptz",
  ].join(", ");

export const statementView = (): ExtensionContents => ({
  view: { name: "pg_stat_statements", columns: columns() },
  functions: [declared("pg_stat_statements_reset(oid=, oid=, int8=) void")],
  unsupported: ["pg_stat_statements"],
});
