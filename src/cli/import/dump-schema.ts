/** Reads the source's schema with `pg_dump`, and divides its statements among the phases of an import. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Node } from "@pgsql/types";
import { parse } from "libpg-query";
import type { ImportRequest, Source } from "../../api/imports.ts";
import { messageOf } from "../../base/errors.ts";
import { hasErrno } from "../../host/system-error.ts";
import { as, tagOf } from "../../sql/syntax/node-tag.ts";
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";

export type Schema = ImportRequest["schema"];

/** They describe the source's storage and replication, and not the application. */
const OMITTED = ["--no-tablespaces", "--no-subscriptions"];

export interface DumpOptions {
  readonly program: string;
  readonly source: Source;
  /** The paths of the source's certificates and key. */
  readonly files: Readonly<Partial<Record<"ca" | "cert" | "key", string>>>;
  /** Of the source, as in `16.4`. */
  readonly version: string;
}

/** The password is passed in the environment, because other users can read the arguments of a process. */
export async function dumpSchema(
  { env, signal }: CommandContext,
  { program, source, files, version }: DumpOptions,
): Promise<string> {
  const variables = {
    ...{ PGHOST: source.host, PGPORT: String(source.port), PGDATABASE: source.database, PGUSER: source.user },
    ...{ PGPASSWORD: source.password, PGSSLMODE: source.sslMode, PGSSLCERT: files.cert, PGSSLKEY: files.key },
    PGSSLROOTCERT: files.ca ?? (source.sslMode === "verify-full" ? "system" : undefined),
    PGOPTIONS: "-c standard_conforming_strings=on",
  };
  const inherited = Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith("PG")));
  const options = { env: { ...inherited, ...variables }, signal, maxBuffer: 2 ** 28 };
  const run = async (...args: readonly string[]): Promise<string> =>
    (await promisify(execFile)(program, args, options)).stdout;
  try {
    const compression = (await run("--help")).includes("--no-toast-compression") ? ["--no-toast-compression"] : [];
    return await run(
      "--schema-only",
      "--no-password",
      "--encoding=UTF8",
      "--quote-all-identifiers",
      ...OMITTED,
      ...compression,
    );
  } catch (error) {
    signal.throwIfAborted();
    const reason =
      hasErrno(error) && error.code === "ENOENT"
        ? `${program} was not found`
        : messageOf(error)
            .replace(/^Command failed.*\n(?=.)/, "")
            .trim();
    const next = `install pg_dump ${Number.parseInt(version, 10)} or later, and name it with --pg-dump`;
    throw new CliFailure(
      "failure",
      `Cannot read the schema: ${reason}`,
      /not found|version/.test(reason) ? { next } : {},
    );
  }
}

const LATER = [
  "IndexStmt",
  "CreateTrigStmt",
  "CreatePolicyStmt",
  "RuleStmt",
  "CreateStatsStmt",
  "CreatePublicationStmt",
];

const commandOf = (node: Node) => as(as(node, "AlterTableStmt")?.cmds?.[0], "AlterTableCmd");

/** `pg_dump` writes these after the data. Everything that follows the first one may depend on it. */
const isPostData = (node: Node): boolean =>
  LATER.includes(tagOf(node)) || /^AT_(AddConstraint|EnableRowSecurity)$/.test(commandOf(node)?.subtype ?? "");

/** Rows are stored by their primary key, so adding it later would write them twice. */
const isPrimaryKey = (node: Node): boolean => as(commandOf(node)?.def, "Constraint")?.contype === "CONSTR_PRIMARY";

/** Triggers that would also fire for the import's own changes, whose effects the source has already sent. */
const isLast = (node: Node): boolean =>
  /EventTrig/.test(tagOf(node)) ||
  /^AT_Enable(Always|Replica)Trig$/.test(commandOf(node)?.subtype ?? "") ||
  (as(node, "AlterOwnerStmt")?.objectType ?? as(node, "CommentStmt")?.objtype) === "OBJECT_EVENT_TRIGGER";

/** `text`: the output of `pg_dump --schema-only`. Its settings are left out, because the import has its own. */
export async function divideSchema(text: string): Promise<Schema> {
  const key = /^\\restrict (\w+)$/m.exec(text)?.[1];
  const sql = key === undefined ? text : text.replace(new RegExp(`^\\\\(un)?restrict ${key}$`, "gm"), "");
  const { stmts = [] } = await parse(sql).catch((error: unknown) => {
    throw new CliFailure("failure", `Cannot read the schema: ${messageOf(error)}`);
  });
  const bytes = Buffer.from(sql);
  const schema = { before: [] as string[], after: [] as string[], last: [] as string[] };
  let isAfter = false;
  for (const { stmt: node, stmt_location: start = 0, stmt_len: length } of stmts) {
    if (node === undefined || "VariableSetStmt" in node || "SelectStmt" in node) continue;
    const statement = bytes.toString("utf8", start, length === undefined ? undefined : start + length);
    if (/^(CREATE|ALTER) PUBLICATION "?althing_import_[\da-f]{16}\b/.test(statement)) continue; // of another import
    isAfter ||= isPostData(node);
    schema[isLast(node) ? "last" : isAfter && !isPrimaryKey(node) ? "after" : "before"].push(statement);
  }
  return schema;
}
