/** `althing branch diff`. Its output is a script for psql, in which the numbers are comments. */
import type { BranchDiff, DiffProgress } from "../../api/branch-admin.ts";
import { branchDiffRoutes } from "../../api/branch-diff.ts";
import { AlthingError } from "../../base/errors.ts";
import { awaitDiff } from "../../client/branch-diff.ts";
import type { DatabaseDiff } from "../../sql/contract/sql-diff.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { printable } from "../text-width.ts";
import { adminClient } from "./branch.ts";

export async function diff(context: CommandContext, from: string, to: string, options: ClientOptions): Promise<void> {
  const { output, signal } = context;
  const api = adminClient(context, options);
  const onProgress = ({ current, rows, files }: DiffProgress): void =>
    output.progress(`Comparing ${printable(current)}: ${count(rows)} rows and ${count(files)} files so far`);
  const found = await awaitDiff({ diff: (request) => api.call(branchDiffRoutes.diff, request) }, from, to, {
    onProgress,
    signal,
  });
  output.progress("");
  output.record(found);
  for (const line of output.json ? [] : scriptOf(found)) output.line(line);
}

const count = (n: number): string => n.toLocaleString("en-US");
const comment = (text: string): string => `-- ${printable(text)}`;

export function scriptOf({ databases, buckets }: BranchDiff): readonly string[] {
  const hasOthers = databases.some(({ database }) => database !== "althing");
  const tables = databases.flatMap(({ database, tables }) =>
    tables.map(({ table, inserted, updated, deleted }) => {
      const counts = `${count(inserted)} inserted, ${count(updated)} updated, ${count(deleted)} deleted`;
      return comment(`table ${hasOthers ? `${database}.` : ""}${table}: ${counts}`);
    }),
  );
  const files = buckets.map(({ bucket, change, added, changed, removed }) => {
    const counts = `${count(added)} added, ${count(changed)} changed, ${count(removed)} removed`;
    return comment(`bucket ${bucket}${change === "changed" ? "" : ` (${change})`}: ${counts}`);
  });
  // A session cannot drop its own database.
  const ordered = databases.toSorted((a, b) => Number(b.change === "dropped") - Number(a.change === "dropped"));
  const statements = ordered.flatMap((database) => statementsOf(database, hasOthers));
  const gap = statements.length > 0 && tables.length + files.length > 0 ? [""] : [];
  return databases.length + buckets.length === 0
    ? [comment("no differences")]
    : [...statements, ...gap, ...tables, ...files];
}

function statementsOf({ database, change, statements }: DatabaseDiff, connects: boolean): readonly string[] {
  const name = `"${database.replaceAll('"', '""')}"`;
  if (change === "dropped") return [`DROP DATABASE ${name};`];
  const connect = connects && statements.length > 0 ? [connectTo(database)] : [];
  return [
    ...(change === "created" ? [`CREATE DATABASE ${name};`] : []),
    ...connect,
    ...statements.map((it) => `${it};`),
  ];
}

/** As in pg_dump: psql takes a name with `=` for a connection string, and a line break would end the command. */
function connectTo(database: string): string {
  if (/^[a-z_]\w*$/.test(database)) return `\\connect ${database}`;
  if (/[\n\r]/.test(database))
    throw new AlthingError(
      "REQUEST_INVALID",
      `Cannot print the database ${printable(database)} for psql: its name has a line break; use --json`,
    );
  return `\\connect -reuse-previous=on "dbname='${database.replaceAll(/['\\]/g, "\\$&").replaceAll('"', '""')}'"`;
}
