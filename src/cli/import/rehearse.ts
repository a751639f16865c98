/** Finds the statements of a schema that Althing rejects, on a node in this process's memory. */
import type { Problem, SourceReport } from "../../api/imports.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { headOf, problemOf } from "../../import/import-error.ts";
import { TargetSession } from "../../import/target-session.ts";
import { noopObserver } from "../../ports/observer.ts";
import { openServer } from "../../server/server.ts";
import { hasState, SqlError } from "../../sql/sql-error.ts";
import type { CommandContext } from "../context.ts";
import { VERSION } from "../version.ts";
import type { Schema } from "./dump-schema.ts";

export interface Rehearsal {
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

const MISSING = ["42P01", "42704", "42883", "3F000", "42703"];
const FUNCTION = /^CREATE (?=FUNCTION|PROCEDURE)/;

export async function rehearse(
  { output, signal }: CommandContext,
  database: string,
  report: SourceReport,
  schema: Schema,
): Promise<Rehearsal> {
  const member = { id: 1, name: "rehearsal", address: "127.0.0.1:0", clientUrls: [] };
  const server = await openServer({
    node: {
      ...nodeDefaults,
      id: member.id,
      name: member.name,
      peerListen: member.address,
      clientUrls: [],
      initialMembers: [member],
    },
    ...{ dir: undefined, listen: false, listensForPeers: false, insecure: false },
    ...{ observer: noopObserver, version: VERSION, processMetrics: false },
  });
  try {
    const sql = server.data?.sql;
    if (sql === undefined) throw new TypeError("a node that is no acceptor has SQL");
    const [problems, warnings] = [[] as Problem[], [] as string[]];
    const errorOf = async (session: TargetSession, text: string): Promise<SqlError | undefined> => {
      try {
        await session.run(text);
        return undefined;
      } catch (error) {
        signal.throwIfAborted();
        if (error instanceof SqlError) return error;
        throw error;
      }
    };
    const describe = (text: string, error: SqlError): string => `${headOf(text)}: ${problemOf(error).message}`;
    const optional = async (session: TargetSession, text: string): Promise<void> => {
      const error = await errorOf(session, text);
      if (error !== undefined) warnings.push(`Left out: ${describe(text, error)}`);
    };
    await using outside = await TargetSession.open(sql, "postgres", signal);
    for (const role of report.existingRoles) await errorOf(outside, role);
    for (const text of report.roles) await optional(outside, text);
    const [create = "", ...settings] = report.creation;
    const rejected = await errorOf(outside, create);
    if (rejected !== undefined && !hasState(rejected, "42P04"))
      problems.push({ message: describe(create, rejected), next: "choose another locale with --locale" });
    await using session = await TargetSession.open(sql, rejected === undefined ? database : "postgres", signal);
    if (rejected === undefined) for (const text of settings) await optional(session, text);

    const statements = [...schema.before, ...schema.after, ...schema.last];
    const failed = new Set<string>();
    let dependents = 0;
    for (const [i, text] of statements.entries()) {
      output.progress(`checking the schema: ${i} of ${statements.length} statements`);
      const error = await errorOf(session, text);
      if (error === undefined) continue;
      if (hasState(error, ...MISSING) && isConsequence(error, failed)) dependents++;
      else problems.push({ message: describe(text, error), next: error.hint ?? null });
      failed.add(text);
    }
    if (dependents > 0)
      warnings.push(`Statements that could not be checked, because they need the failed ones: ${dependents}`);
    // A dump does not check the bodies of functions, which may use later objects.
    await session.run("set check_function_bodies = on; set search_path = public");
    for (const text of statements.filter((one) => FUNCTION.test(one) && !failed.has(one))) {
      const error = await errorOf(session, text.replace(FUNCTION, "CREATE OR REPLACE "));
      if (error !== undefined && !(hasState(error, ...MISSING) && isConsequence(error, failed)))
        warnings.push(`May fail when it is called: ${describe(text, error)}`);
    }
    return { problems, warnings };
  } finally {
    output.progress("");
    await server.close();
  }
}

/** The missing object is one that a failed statement would have created. */
function isConsequence({ message }: SqlError, failed: ReadonlySet<string>): boolean {
  const [, quoted, called] = /"([^"]+)"|function ([^(]+)\(/.exec(message) ?? [];
  const name = (quoted ?? called ?? "").split(".").at(-1) ?? "";
  const defines = (text: string): boolean =>
    /CREATE|ADD CONSTRAINT|ADD GENERATED/.test(text) &&
    text
      .split(/[(\n]/, 2)
      .join(" ")
      .split(/[\s".]+/)
      .includes(name);
  return failed.values().some(defines);
}
