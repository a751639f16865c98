/** `althing db get | put | delete | scan`: the transactional keyspace. Each command is one transaction. */

import { asRead } from "../../api/route.ts";
import { type ResultJson, type RowJson, type StatementInput, transactionRoutes } from "../../api/transactions.ts";
import { utf8 } from "../../base/bytes.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import type { IsolationLevel } from "../../txn/transaction-service.ts";
import { apiClient } from "../api-client.ts";
import type { ValueForm } from "../choices.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showBytesOf } from "../etcd/text.ts";
import { CliFailure, emptyPrefix, emptyStart } from "../failure.ts";
import { parseKey, showKey } from "../keyspace/key-text.ts";
import { valueBytes, valueInput } from "../keyspace/value-text.ts";
import { readValue } from "../stdin.ts";
import { type Column, renderTable, shrink } from "../table.ts";

interface ValueOptions extends ClientOptions {
  readonly as: ValueForm;
}

interface DbPutOptions extends ValueOptions {
  readonly create?: boolean;
  /** Put only if the key has this value. */
  readonly if?: string;
}

interface RangeOptions {
  readonly prefix?: boolean;
}

type DbDeleteOptions = ClientOptions & RangeOptions;

interface DbScanOptions extends ValueOptions, RangeOptions {
  readonly limit?: number;
  readonly descend?: boolean;
  readonly keysOnly?: boolean;
}

const PAGE_ROWS = 1_000;

export async function get(context: CommandContext, arg: string, options: ValueOptions): Promise<void> {
  const { output } = context;
  const key = parseKey(arg);
  const client = apiClient(context, options);
  const [found] = await runAutocommit(client, [{ type: "get", key }], true);
  const value = found?.value ?? undefined;
  if (value === undefined) throw new CliFailure("notFound", `Cannot find the key ${arg}`, { code: "NOT_FOUND" });
  output.record({ key, value });
  const bytes = valueBytes(value, options.as);
  if (output.style.width === undefined) output.bytes(bytes, { lineBreak: options.as !== "bytes" });
  else output.line(showBytesOf(bytes)); // escapes control characters, which a terminal would interpret
}

export async function put(
  context: CommandContext,
  arg: string,
  value: string | undefined,
  options: DbPutOptions,
): Promise<void> {
  const key = parseKey(arg);
  if (options.create === true && options.if !== undefined) {
    throw new CliFailure("usage", "Cannot put: specify only one of --create and --if");
  }
  const expected = options.if === undefined ? undefined : valueInput(utf8(options.if), options.as);
  const written = valueInput(await readValue(value, context.signal), options.as);
  const client = apiClient(context, options);
  const check = expected === undefined ? [] : [{ type: "check", key, value: expected } as const];
  const write = { type: options.create === true ? "insert" : "put", key, value: written } as const;
  await runAutocommit(client, [...check, write], false);
  context.output.record({ key, put: true });
  context.output.line(`put ${showKey(key)}`);
}

/** Deletes one key, or a range of keys in one transaction. */
export async function remove(
  context: CommandContext,
  arg: string,
  end: string | undefined,
  options: DbDeleteOptions,
): Promise<void> {
  if (arg === "" && options.prefix === true) throw emptyPrefix(`'""' --prefix`);
  if (arg === "" && end !== undefined) throw emptyStart(`'""' END`);
  const range = rangeOf(arg, end, options);
  const client = apiClient(context, options);
  let deleted = 1;
  if (range === undefined) {
    await runAutocommit(client, [{ type: "delete", key: parseKey(arg) }], false);
  } else {
    deleted = 0;
    await inTransaction(client, "serializable", async (run) => {
      for await (const page of pages(run, range, {})) {
        await run(page.map(({ key }) => ({ type: "delete", key })));
        deleted += page.length;
      }
    });
  }
  context.output.record(range === undefined ? { key: parseKey(arg), deleted: true } : { deleted });
  context.output.line(range === undefined ? `deleted ${showKey(parseKey(arg))}` : `${deleted} deleted`);
}

/** All rows come from one snapshot, however many requests the scan takes. */
export async function scan(
  context: CommandContext,
  arg: string | undefined,
  end: string | undefined,
  options: DbScanOptions,
): Promise<void> {
  const { output } = context;
  const range = arg === undefined ? fullRange(options) : (rangeOf(arg, end, options) ?? { from: parseKey(arg) });
  const client = apiClient(context, options);
  let isFirst = true;
  await inTransaction(client, "repeatable-read", async (run) => {
    for await (const page of pages(run, range, options)) {
      for (const { key, value } of page) output.record(options.keysOnly === true ? { key } : { key, value });
      if (options.keysOnly === true) for (const { key } of page) output.line(showKey(key));
      else {
        const rows = page.map(({ key, value }) => [showKey(key), showBytesOf(valueBytes(value, options.as))]);
        const lines = renderTable(rowColumns, rows, output.style);
        for (const line of isFirst ? lines : lines.slice(1)) output.line(line);
      }
      isFirst = false;
    }
  });
}

export const rowColumns: readonly Column[] = [shrink("KEY"), shrink("VALUE")];

async function runAutocommit(
  client: ApiClient,
  statements: readonly StatementInput[],
  reads: boolean,
): Promise<readonly ResultJson[]> {
  const request = { statements, timeoutMs: client.transactionMs };
  return (await client.call(reads ? asRead(transactionRoutes.run) : transactionRoutes.run, request)).results;
}

type Run = (statements: readonly StatementInput[]) => Promise<readonly ResultJson[]>;

/** undefined: a single key. */
function rangeOf(arg: string, end: string | undefined, { prefix }: RangeOptions): object | undefined {
  if (prefix === true && end !== undefined) {
    throw new CliFailure("usage", "Cannot read the range: specify only one of --prefix and an end");
  }
  if (prefix === true) return { prefix: parseKey(arg) };
  return end === undefined ? undefined : { from: parseKey(arg), to: parseKey(end) };
}

function fullRange({ prefix }: RangeOptions): object {
  if (prefix !== true) return {};
  throw new CliFailure("usage", "Cannot read the range: --prefix needs a key");
}

async function* pages(
  run: Run,
  range: object,
  { limit = Number.POSITIVE_INFINITY, descend = false }: Pick<DbScanOptions, "limit" | "descend">,
): AsyncGenerator<readonly RowJson[], void, undefined> {
  let remaining = limit;
  let after = {};
  for (let more = true; more && remaining > 0;) {
    const page = { limit: Math.min(PAGE_ROWS, remaining), reverse: descend };
    const [result] = await run([{ type: "scan", ...range, ...after, ...page }]);
    const rows = result?.rows ?? [];
    const last = rows.at(-1);
    if (last === undefined) return;
    yield rows;
    remaining -= rows.length;
    after = { after: last.key };
    more = result?.more === true;
  }
}

/** Sends all requests to one node, because an open transaction exists only on the node where it began. */
async function inTransaction(
  client: ApiClient,
  isolation: IsolationLevel,
  work: (run: Run) => Promise<void>,
): Promise<void> {
  const { handle } = await client.call(transactionRoutes.begin, { isolation });
  const pinned = client.here();
  const reads = isolation !== "serializable"; // at a lower isolation level, this command only reads
  const step = reads ? asRead(transactionRoutes.step) : transactionRoutes.step;
  // A failed rollback is ignored, because the transaction times out anyway.
  const rollBack = () => pinned.call(transactionRoutes.rollBack, { handle }).catch(() => undefined);
  try {
    await work(async (statements) => (await pinned.call(step, { handle, statements })).results);
  } catch (error) {
    await rollBack();
    throw error;
  }
  await (reads ? rollBack() : pinned.call(transactionRoutes.commit, { handle }));
}
