/** `althing import URL`, and `althing import status | cutover | cancel`. */
import { readFile } from "node:fs/promises";
import { hasEnded, type ImportView, importRoutes, type Problem, type Source } from "../../api/imports.ts";
import { AlthingError } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { clock } from "../../client/clock.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { parseSource, sourceUrl } from "../../import/source-address.ts";
import { sleep } from "../../ports/clock.ts";
import { retry } from "../../ports/retry.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import type { DumpOptions } from "../import/dump-schema.ts";
import { clusterHint } from "../invocation.ts";
import { plural, showBytes, showDuration } from "../show.ts";

interface StartOptions extends ClientOptions {
  readonly check?: boolean;
  readonly follow?: boolean;
  readonly verify?: boolean;
  readonly detach?: boolean;
  readonly database?: string;
  readonly locale?: string;
  readonly jobs?: number;
  readonly pgDump?: string;
  readonly schema?: string;
}

/** The node waits for the source. */
const TIMEOUT_MS = 120_000;
const POLL_MS = 100;
/** Without a terminal, progress is printed this often. */
const NOTE_MS = 10_000;
/** The import survives a change of leader and a restart of the node, so the command waits for them. */
const OUTAGE = { initialDelayMs: POLL_MS, maxDelayMs: 2_000, timeoutMs: 120_000 };

const problemText = ({ message, next }: Problem): string => (next === null ? message : `${message}. Next: ${next}`);
const count = (n: number): string => n.toLocaleString("en-US");
const command = (verb: string, database: string): string => clusterHint(`import ${verb} ${shellWord(database)}`);

async function sourceOf({ env }: CommandContext, url: string): Promise<Pick<DumpOptions, "source" | "files">> {
  const paths = new Map<string | undefined, string>();
  const given = await parseSource(url, async (path) => {
    const text = await readFile(path, "utf8");
    paths.set(text, path);
    return text;
  });
  const password = given.password ?? env["PGPASSWORD"];
  const source: Source = { ...given, ...(password !== undefined && { password }) };
  const files = (["ca", "cert", "key"] as const).map((name) => [name, paths.get(source[name])] as const);
  return { source, files: Object.fromEntries(files) };
}

export async function start(context: CommandContext, url: string, options: StartOptions): Promise<void> {
  const { output } = context;
  const api = apiClient(context, options, TIMEOUT_MS);
  const { source, files } = await sourceOf(context, url);
  const { database = source.database, follow = false, pgDump: program = "pg_dump", jobs, verify } = options;
  const subject = { source, database, follow, locale: options.locale };
  const report = await api.call(importRoutes.check, subject);
  const { version, tables, bytes, fingerprint } = report;
  output.note(`${sourceUrl(source)}: PostgreSQL ${version}, ${plural(tables, "table")}, ${showBytes(bytes)}`);
  const [{ dumpSchema, divideSchema }, { rehearse }] = await Promise.all([
    import("../import/dump-schema.ts"),
    import("../import/rehearse.ts"),
  ]);
  const problems = [...report.problems];
  const dump = await (options.schema === undefined
    ? dumpSchema(context, { program, source, files, version })
    : readFile(options.schema, "utf8")
  ).catch((error: unknown) => {
    if (!(error instanceof CliFailure)) throw error;
    problems.push({ message: error.message, next: error.next ?? null });
    return "select";
  });
  const schema = await divideSchema(dump);
  const rehearsal = await rehearse(context, database, report, schema);
  problems.push(...rehearsal.problems);
  const warnings = [...report.warnings, ...rehearsal.warnings];
  if (options.check === true || problems.length > 0) output.record({ problems, warnings });
  for (const warning of warnings) output.problem(warning);
  for (const problem of problems) output.line(`- ${problemText(problem)}`);
  if (problems.length > 0)
    throw new CliFailure(
      "failure",
      `Cannot import ${source.database}: found ${plural(problems.length, "problem")}; nothing was changed`,
    );
  if (options.check === true) return output.line(`${source.database} can be imported${follow ? " and followed" : ""}.`);
  const trustKeys = options.schema === undefined;
  const created = await api.call(importRoutes.create, { ...subject, jobs, verify, trustKeys, fingerprint, schema });
  if (options.detach !== true) return conclude(context, await watch(context, api, created, hasEnded));
  output.record(created);
  output.note(`The import runs in the cluster. Watch it: ${command("status", database)} --wait`);
}

export async function status(
  context: CommandContext,
  database: string | undefined,
  options: ClientOptions & { readonly wait?: boolean },
): Promise<void> {
  const { output } = context;
  const api = apiClient(context, options);
  if (database === undefined) {
    const { imports } = await api.call(importRoutes.list);
    output.record({ imports });
    if (imports.length === 0) return output.line("There are no imports and no subscriptions.");
    const rows = imports.map((one) => [
      one.database,
      one.kind === "import" ? "" : one.name,
      one.source,
      progressText(one),
    ]);
    return output.table(["DATABASE", "SUBSCRIPTION", "SOURCE", "STATE"], rows);
  }
  const found = await api.call(importRoutes.show, { database });
  if (options.wait === true) return conclude(context, await watch(context, api, found, hasEnded));
  output.record(found);
  output.line(progressText(found));
}

export async function cutover(context: CommandContext, database: string, options: ClientOptions): Promise<void> {
  const api = apiClient(context, options);
  const requested = await api.call(importRoutes.cutover, { database });
  const last = await watch(context, api, requested, (one) => hasEnded(one) || one.state === "following");
  if (hasEnded(last)) return conclude(context, last);
  throw new CliFailure("conflict", last.cutoverError?.message ?? "", { next: last.cutoverError?.next ?? undefined });
}

export async function cancel(
  context: CommandContext,
  database: string,
  options: ClientOptions & { readonly force?: boolean },
): Promise<void> {
  const { output } = context;
  const api = apiClient(context, options);
  const last = await watch(
    context,
    api,
    await api.call(importRoutes.cancel, { database, force: options.force }),
    hasEnded,
  );
  output.record(last);
  if (last.state !== "canceled") return output.line(`The import has already ${last.state}.`);
  if (last.error !== null) output.problem(problemText(last.error));
  output.line(`Canceled the import. The database ${database} is incomplete; drop it before you import again.`);
}

export function progressText({ state, progress, lag, error }: ImportView): string {
  if (error !== null) return `${state}${hasEnded({ state }) ? "" : ", retrying"}: ${problemText(error)}`;
  const { tables, totalTables, rows, totalRows, statements, totalStatements } = progress;
  if (state === "copying")
    return `copying: ${tables} of ${plural(totalTables, "table")}, ${count(rows)} of about ${count(totalRows)} rows`;
  if (state === "schema" || state === "indexing")
    return `${state}: ${statements} of ${plural(totalStatements, "statement")}`;
  return lag === null ? state : `${state}: lag ${showDuration(lag.ms)}, ${showBytes(lag.bytes)}`;
}

/** Ctrl-C ends only the command. */
async function watch(
  { output, signal }: CommandContext,
  api: ApiClient,
  first: ImportView,
  isDone: (view: ImportView) => boolean,
): Promise<ImportView> {
  const { database } = first;
  const retryIf = (error: unknown): boolean => error instanceof AlthingError && error.retry !== "never";
  let [view, noted] = [first, { state: "", atMs: 0 }];
  try {
    while (!isDone(view)) {
      const isNew = view.state !== noted.state;
      if (isNew && view.state === "following")
        output.note(
          `The copy is complete. To switch, stop the application's writes, and run: ${command("cutover", database)}`,
        );
      output.progress(progressText(view));
      if (isNew || Date.now() - noted.atMs > NOTE_MS) {
        noted = { state: view.state, atMs: Date.now() };
        output.record(view);
        if (!output.noteStyle.live) output.note(progressText(view));
      }
      await sleep(clock, view.state === "following" ? 5 * POLL_MS : POLL_MS, signal);
      view = await retry({ clock }, { ...OUTAGE, signal, retryIf }, () => api.call(importRoutes.show, { database }));
    }
    return view;
  } catch (error) {
    output.note(`The import continues in the cluster. Watch it: ${command("status", database)} --wait`);
    throw error;
  } finally {
    output.progress("");
  }
}

function conclude({ output }: CommandContext, view: ImportView): void {
  const { state, result, error, database } = view;
  output.record(view);
  if (state !== "succeeded" || result === null)
    throw new CliFailure("failure", error?.message ?? "The import was canceled", { next: error?.next ?? undefined });
  const { tables, rows, sequences, checksumMs } = result;
  const compared = checksumMs === null ? "" : " with equal checksums";
  output.line(
    `Imported ${database}: ${count(rows)} rows in ${plural(tables, "table")}${compared}, and ${plural(sequences, "sequence")}.`,
  );
}
