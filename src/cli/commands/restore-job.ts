/** `althing restore table`, `database` and `bucket`: start a job in the cluster, and wait for it. */

import * as v from "valibot";
import { backupRoutes, restoreResult } from "../../api/backups.ts";
import { apiClient } from "../api-client.ts";
import { followJob } from "../backup/follow-job.ts";
import { type TargetOptions, targetFrom } from "../backup/target-options.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { plural, showTimestamp } from "../show.ts";
import { printable } from "../text-width.ts";

interface RestoreOptions extends ClientOptions, TargetOptions {
  readonly at?: number;
  readonly backup?: string;
  readonly newName?: string;
  readonly detach?: boolean;
  readonly database?: string;
  readonly intoDatabase?: string;
}

type Restore = (context: CommandContext, location: string, name: string, options: RestoreOptions) => Promise<void>;

/** The node reads the manifests before it responds. */
const TIMEOUT_MS = 30_000;

export const table: Restore = (context, location, name, options) => {
  const dot = name.indexOf(".");
  const qualified = { schema: dot < 0 ? "public" : name.slice(0, dot), name: name.slice(dot + 1) };
  const object = { database: options.database, table: qualified, intoDatabase: options.intoDatabase };
  const renamed = options.newName === undefined ? {} : { newName: withoutSchema(options.newName, qualified.schema) };
  return run(context, location, { kind: "table", object }, { ...options, ...renamed });
};

function withoutSchema(newName: string, schema: string): string {
  if (newName.startsWith(`${schema}.`)) return newName.slice(schema.length + 1);
  if (!newName.includes(".")) return newName;
  throw new CliFailure("usage", `Cannot restore the table as ${newName}: it stays in the schema ${schema}`, {
    next: "restore it under a name without a schema, and then run ALTER TABLE … SET SCHEMA",
  });
}

export const database: Restore = (context, location, name, options) =>
  run(context, location, { kind: "database", object: { database: name } }, options);

export const bucket: Restore = (context, location, name, options) =>
  run(context, location, { kind: "bucket", object: { bucket: name } }, options);

async function run(
  context: CommandContext,
  location: string,
  { kind, object }: { readonly kind: "table" | "database" | "bucket"; readonly object: object },
  options: RestoreOptions,
): Promise<void> {
  const { output } = context;
  const target = await targetFrom(context, location, options);
  const api = apiClient(context, options, TIMEOUT_MS);
  const request = { target, atMs: options.at, backup: options.backup, newName: options.newName, ...object };
  const started = await api.call(backupRoutes.restore, request);
  const job = options.detach === true ? started : await followJob(context, api, started);
  output.record(job);
  if (options.detach === true) {
    output.line(job.id);
    output.note(`Follow it: ${clusterHint(`backup show ${job.id} --wait`)}`);
    return;
  }
  const { at, name, count, warnings } = v.parse(restoreResult, job.result);
  const contents = plural(count, kind === "bucket" ? "object" : "row");
  output.line(`restored ${kind} ${printable(name)} as of ${showTimestamp(at)} UTC: ${contents}`);
  for (const warning of warnings) output.note(printable(warning));
}
