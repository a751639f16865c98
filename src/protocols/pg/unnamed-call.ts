/**
 * Fast path for Parse, Bind, Describe, Execute and Sync in one batch, as `pg` sends each statement with parameters.
 *
 * Parse has to read the catalog version, which on most nodes is a remote call. Execute reads it again with its first
 * rows. So if all these messages have arrived, Parse optimistically assumes that the node's catalog is current, and no
 * response is sent until Execute has confirmed the types.
 */

import type {
  DirectResult,
  ParameterReader,
  ResultLimits,
  SqlResult,
  SqlSession,
  StatementDescription,
} from "../../sql/contract/sql-session.ts";
import { awaited, type Coroutine } from "../../sql/maybe-promise.ts";
import { SqlError } from "../../sql/sql-error.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";
import { hasLongParameter } from "./bind-parameters.ts";
import type { ClientMessage } from "./client-messages.ts";
import type { ClientStream } from "./client-stream.ts";

type Message<T extends ClientMessage["type"]> = Extract<ClientMessage, { readonly type: T }>;

/** The Bind of such a call, if `parse` begins one. */
export function unnamedCall(parse: Message<"parse">, stream: ClientStream): Message<"bind"> | undefined {
  const bind = parse.name === "" ? stream.peek() : undefined;
  if (bind?.type !== "bind" || bind.statement !== "" || bind.portal !== "" || hasLongParameter(bind)) return undefined;
  const describe = stream.peek(1);
  if (describe?.type !== "describe" || describe.kind !== "portal" || describe.name !== "") return undefined;
  const execute = stream.peek(2);
  if (execute?.type !== "execute" || execute.portal !== "" || execute.rowsMax > 0) return undefined;
  return stream.peek(3)?.type === "sync" ? bind : undefined;
}

export const limitsOf = (message: ClientMessage | undefined): ResultLimits | undefined =>
  message?.type === "execute" ? message.limits : undefined;

/**
 * Only outside a transaction, because a wrong guess aborts it. Writes the responses that precede the result. undefined:
 * the guess may have been wrong, and nothing has happened. Each message is then handled separately, which is also how
 * the errors of Parse and Bind are reported.
 */
export function* runOptimistically(
  { parse, bind }: { readonly parse: Message<"parse">; readonly bind: Message<"bind"> },
  { session, stream }: { readonly session: SqlSession; readonly stream: ClientStream },
  read: (description: StatementDescription) => readonly SqlValue[],
): Coroutine<SqlResult | DirectResult | undefined> {
  let bound: StatementDescription | undefined;
  const respond = ({ columns }: StatementDescription): void => {
    stream.skip(3);
    stream.writer.plain("1");
    stream.writer.plain("2");
    if (columns === undefined) stream.writer.plain("n");
    else stream.writer.rowDescription(columns, bind.resultFormats);
  };
  try {
    const description =
      session.prepareCached(parse.text, parse.parameterTypes) ??
      (yield* awaited(session.prepare("", parse.text, parse.parameterTypes, true)));
    const parameters = read(description);
    const direct = yield* awaited(readDirect(session, () => parameters));
    if (direct !== undefined) {
      respond(description);
      return direct;
    }
    yield* awaited(session.bind("", "", parameters, bind.resultFormats));
    bound = description;
    const result = yield* awaited(session.execute("", 0, true, { limits: limitsOf(stream.peek(2)) }));
    respond(description);
    return result;
  } catch (error) {
    if (!(error instanceof SqlError) || error.sqlState.startsWith("57")) throw error; // a cancel, or no majority
    if (bound === undefined || error.fields.routine === "RevalidateCachedQuery") {
      session.fail();
      return undefined;
    }
    respond(bound);
    throw error;
  }
}

/** An error of the query is reported by the regular calls, which run it again. */
export function readDirect(
  session: SqlSession,
  read: ParameterReader,
  statement = "",
): ReturnType<SqlSession["executeDirect"]> {
  try {
    return session.executeDirect(statement, read);
  } catch {
    return undefined;
  }
}
