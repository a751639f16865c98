/** The session of `althing sql` and `althing sql import`, and how its errors are printed. */
import { hasCode } from "../../base/errors.ts";
import { PgSession } from "../../client/sql/pg-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { CliFailure } from "../failure.ts";
import { afterWrongPassword } from "../users/password.ts";

export interface SqlConnectOptions extends ClientOptions {
  readonly user?: string;
  readonly database?: string;
}

/** Includes the time in which a node loads its SQL layer for the first connection. */
const CONNECT_MS = 30_000;

export async function connectTo(context: CommandContext, options: SqlConnectOptions): Promise<PgSession> {
  const { output } = context;
  const { urls, credentials } = endpointsOf(context, options);
  const { user = credentials.user ?? "althing" } = options;
  const { PGDATABASE: database = "" } = context.env;
  try {
    return await PgSession.open(urls, {
      user,
      credentials: options.user === undefined ? credentials : { ...credentials, token: undefined },
      database: options.database ?? (database === "" ? "althing" : database),
      applicationName: "althing sql",
      connectTimeoutMs: options.timeout ?? CONNECT_MS,
      signal: context.signal,
      password: () => passwordFor(user, credentials.password),
      onNotice: (severity, notice) => output.note(noticeText(severity, notice)),
    });
  } catch (error) {
    if (hasCode(error, "UNREACHABLE")) throw new CliFailure("unreachable", error.message);
    throw error instanceof SqlError ? failureOf(error) : error;
  }
}

function passwordFor(user: string, password: string | undefined): string {
  if (password !== undefined) return password;
  throw new CliFailure("permission", `Cannot log in as ${user}: a password is required`, {
    next: "set PGPASSWORD for this command",
  });
}

const noticeText = (severity: string, { message, detail, hint }: SqlError): string =>
  [
    `${severity}:  ${message}`,
    ...(detail === undefined ? [] : [`DETAIL:  ${detail}`]),
    ...(hint === undefined ? [] : [`HINT:  ${hint}`]),
  ].join("\n");

/** `source` is the file and line of the statement. */
export function failureOf({ code, message, hint, fields }: SqlError, source?: string): CliFailure {
  const exit = code.startsWith("28")
    ? "permission"
    : code === "57P03" || code === "08006"
      ? "unreachable"
      : code === "23505"
        ? "conflict"
        : "failure";
  const detail = fields.detail === undefined ? "" : `; ${fields.detail}`;
  const next = hint ?? (code === "28P01" ? afterWrongPassword() : undefined);
  const text = `${source === undefined ? "" : `${source}: `}${message} (${code})${detail}`;
  if (fields.where === undefined) return new CliFailure(exit, text, { next });
  return new CliFailure(exit, `${text.replace(/\.$/, "")}; context: ${fields.where.replaceAll("\n", "; ")}`, { next });
}
