/** A PostgreSQL session that sends any messages, finds the end of their responses, and checks every error. */

import { cancelRequest, message, query, startup, sync } from "../../../src/protocols/pg/testing/raw-client.ts";
import type { SecuredNode } from "../../../src/server/testing/secured-node.ts";
import { TOKEN_PARAMETER } from "../../../src/wire/pg-startup.ts";
import { Connection } from "./connection.ts";
import { cpuMs } from "./engine.ts";
import { checkMessage, kindOf, type Outcome } from "./target.ts";

export interface PgMessage {
  readonly type: string;
  readonly body: Buffer;
}

/** PostgreSQL has XX000 for these errors too. */
const LIKE_POSTGRESQL =
  /^(?:tsvector_update_trigger|cannot rename trigger|Syntax error near|Unexpected end of string|unsupported jsonb version)/;
/** A statement may ask for any amount of work. After this much it is cancelled, and must stop. */
const CANCEL = { cpuMs: 150, wallMs: 1_000, pollMs: 50 };
/** Ends a COPY, and is ignored otherwise. */
const copyDone = message("c");

export function takeMessage(connection: Connection): PgMessage | undefined {
  const { bytes } = connection;
  if (bytes.length < 5 || bytes.length <= bytes.readUInt32BE(1)) return undefined;
  return { type: bytes.toString("latin1", 0, 1), body: connection.take(1 + bytes.readUInt32BE(1)).subarray(5) };
}

/** The outcome is that of the first error. Throws for an internal error. */
export function outcomeOf(responses: readonly PgMessage[]): Outcome {
  const errors = responses
    .filter(({ type }) => type === "E")
    .map(({ body }) => {
      const fields = body.toString().split("\0");
      const [code = "", text = ""] = ["C", "M"].map((tag) => fields.find((field) => field.startsWith(tag))?.slice(1));
      const isRaised = fields.some((field) => /^W.* at RAISE/.test(field));
      if (code.startsWith("XX") && !LIKE_POSTGRESQL.test(text) && !isRaised) throw new Error(`${code} ${text}`);
      checkMessage(text);
      return `${code} ${kindOf(text).slice(0, 40)}`;
    });
  const tag = responses.find(({ type }) => type === "C")?.body.toString() ?? "";
  return { isAccepted: errors.length === 0, name: errors[0] ?? `ok ${kindOf(tag.slice(0, -1))}` };
}

export class PgClient {
  readonly #node: SecuredNode;
  readonly #parameters: Readonly<Record<string, string>>;
  #connection: Connection | undefined;
  #cancel: Buffer = Buffer.alloc(0);

  constructor(node: SecuredNode, parameters: Readonly<Record<string, string>> = {}) {
    this.#node = node;
    this.#parameters = { user: "root", database: "althing", [TOKEN_PARAMETER]: node.root.token, ...parameters };
  }

  /** Returns the responses up to those to a marker that follows the messages, or up to the end of the connection. */
  async exchange(...messages: readonly Uint8Array[]): Promise<readonly PgMessage[]> {
    const connection = await this.#connected();
    // Describing an unknown portal is an error in every state, which would abort a transaction. Closing one is not.
    const marks = 4;
    const marker = new Array<Buffer>(marks).fill(message("C", Buffer.from("P"), "marker"));
    connection.send(...messages, copyDone, sync, ...marker, sync);
    const responses: PgMessage[] = [];
    const parse = (): true | undefined => {
      for (let next = takeMessage(connection); next !== undefined; next = takeMessage(connection)) {
        const last = next.type === "Z" ? responses.slice(-marks - 1) : [];
        if (last.map(({ type }) => type).join("") === `Z${"3".repeat(marks)}`) return true;
        responses.push(next);
      }
      return undefined;
    };
    await this.#await(connection, parse);
    return responses;
  }

  /** For messages whose framing may be broken. Ends the connection. */
  async sendLast(bytes: Uint8Array): Promise<readonly PgMessage[]> {
    const connection = await this.#connected();
    connection.send(bytes);
    await connection.end();
    return takeAll(connection);
  }

  async run(text: string): Promise<Outcome> {
    return outcomeOf(await this.exchange(query(text)));
  }

  /** Throws unless the statement succeeds. It is not cancelled. */
  async require(text: string): Promise<readonly PgMessage[]> {
    const connection = await this.#connected();
    connection.send(query(text));
    const responses = await untilReady(connection);
    const { isAccepted, name } = outcomeOf(responses);
    if (!isAccepted || connection.isClosed) throw new Error(`${text} fails with ${name}`);
    return responses;
  }

  close(): void {
    this.#connection?.destroy();
  }

  async #await(connection: Connection, parse: () => true | undefined): Promise<void> {
    let from: { readonly cpuMs: number; readonly wallMs: number } | undefined;
    while ((await connection.read(parse, CANCEL.pollMs)) === undefined && !connection.isClosed) {
      from ??= { cpuMs: cpuMs(), wallMs: performance.now() };
      if (cpuMs() - from.cpuMs < CANCEL.cpuMs && performance.now() - from.wallMs < CANCEL.wallMs) continue;
      const other = await Connection.open(this.#node.server.address);
      other.send(this.#cancel);
      await other.end();
    }
  }

  async #connected(): Promise<Connection> {
    if (this.#connection?.isClosed === false) return this.#connection;
    const connection = await Connection.open(this.#node.server.address);
    connection.send(startup(this.#parameters));
    const responses = await untilReady(connection);
    const key = responses.find(({ type }) => type === "K")?.body;
    if (key === undefined) throw new Error(`the login fails with ${outcomeOf(responses).name}`);
    this.#cancel = cancelRequest(key.readUInt32BE(0), key.readUInt32BE(4));
    return (this.#connection = connection);
  }
}

export function takeAll(connection: Connection): readonly PgMessage[] {
  const all: PgMessage[] = [];
  for (let next = takeMessage(connection); next !== undefined; next = takeMessage(connection)) all.push(next);
  return all;
}

/** Reads up to a message of one of the types, or to the end of the connection. */
export async function untilReady(connection: Connection, types = "Z"): Promise<readonly PgMessage[]> {
  const all: PgMessage[] = [];
  for (;;) {
    const next = await connection.read(() => takeMessage(connection));
    if (next !== undefined) all.push(next);
    if (next === undefined || types.includes(next.type)) return all;
  }
}

/** Writes and reads a row in a new session. */
export async function checkSql(node: SecuredNode): Promise<void> {
  const client = new PgClient(node);
  await client.require("create temp table alive (n int); insert into alive values (1); select 1 / count(*) from alive");
  client.close();
}
