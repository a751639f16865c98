/** The exchanges that precede a session: the startup message and SCRAM. */
import type { SqlServer } from "../../sql/contract/sql-session.ts";
import { SqlError } from "../../sql/sql-error.ts";
import { readStartup, type Startup } from "../../wire/pg-startup.ts";
import type { ClientStream } from "./client-stream.ts";
import type { ScramExchange } from "./scram-exchange.ts";

/** A client requests TLS once and GSSAPI once. */
const ENCRYPTION_REQUESTS_MAX = 2;
/** The codes of the Authentication message. */
export const AUTH = { ok: 0, sasl: 10, continue: 11, final: 12 } as const;

export type Start = Extract<Startup, { readonly type: "start" }>;

/** undefined: the client has disconnected, or has sent a cancel request. */
export async function receiveStart(stream: ClientStream, sql: Pick<SqlServer, "cancel">): Promise<Start | undefined> {
  for (let requests = 0; !stream.isDisconnected;) {
    const step = readStartup(stream.reader.head);
    if (step.type === "incomplete") {
      await stream.more();
      continue;
    }
    if (step.type === "cancel") {
      sql.cancel(step.processId, step.key);
      return undefined;
    }
    stream.reader.skip(step.consumed);
    if (step.type === "start") return step;
    if (++requests > ENCRYPTION_REQUESTS_MAX) throw new SqlError("08P01", "too many requests for encryption");
    stream.writer.noEncryption();
    await stream.flush();
  }
  return undefined;
}

/** Returns the server's last message. */
export async function exchangeScram(stream: ClientStream, exchange: ScramExchange): Promise<Uint8Array> {
  stream.writer.authentication(AUTH.sasl, exchange.mechanisms);
  await stream.flush();
  const first = await receivePassword(stream);
  const end = first.indexOf(0);
  const mechanism = first.subarray(0, Math.max(0, end)).toString("latin1");
  stream.writer.authentication(AUTH.continue, exchange.first(mechanism, first.subarray(end + 5)));
  await stream.flush();
  return exchange.final(await receivePassword(stream));
}

async function receivePassword(stream: ClientStream): Promise<Buffer> {
  const message = await stream.next();
  if (message?.type !== "password")
    throw new SqlError("08P01", `expected SASL response, got ${message?.type ?? "nothing"}`);
  return Buffer.from(message.bytes);
}
