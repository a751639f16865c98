/** `althing kv get | put | delete | compact`. */

import { kv } from "../../api/etcd.ts";
import {
  CompareResult,
  CompareTarget,
  type KeyValue,
  type RangeResponse,
  SortOrder,
  SortTarget,
} from "../../coordination/messages.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { keyValueColumns, keyValueJson, keyValueRow } from "../etcd/key-values.ts";
import { keyRange, type RangeOptions } from "../etcd/range.ts";
import { showBytesOf } from "../etcd/text.ts";
import { CliFailure, emptyPrefix, emptyStart } from "../failure.ts";
import { readValue } from "../stdin.ts";

interface GetOptions extends ClientOptions, RangeOptions {
  readonly limit?: number;
  readonly rev?: number;
  readonly sortBy?: "key" | "version" | "create" | "mod" | "value";
  readonly descend?: boolean;
  readonly keysOnly?: boolean;
  readonly countOnly?: boolean;
  readonly stale?: boolean;
}

interface PutOptions extends ClientOptions {
  readonly lease?: bigint;
  readonly prev?: boolean;
  readonly ignoreValue?: boolean;
  readonly ignoreLease?: boolean;
  readonly create?: boolean;
  readonly ifRev?: number;
}

interface DelOptions extends ClientOptions, RangeOptions {
  readonly prev?: boolean;
}

const sortTargets: Readonly<Record<NonNullable<GetOptions["sortBy"]>, number>> = {
  key: SortTarget.KEY,
  version: SortTarget.VERSION,
  create: SortTarget.CREATE,
  mod: SortTarget.MOD,
  value: SortTarget.VALUE,
};

/** For one key, prints its value or exits with code 4. For a range, prints a table, which may be empty. */
export async function get(
  context: CommandContext,
  key: string,
  end: string | undefined,
  options: GetOptions,
): Promise<void> {
  const { output } = context;
  const range = keyRange(key, end, options);
  const single = range.rangeEnd.length === 0;
  const sorted = options.sortBy !== undefined || options.descend === true;
  const client = await context.client(options);
  const response = await client.unary(
    kv.range,
    {
      ...range,
      limit: options.limit,
      revision: options.rev,
      sortOrder: sorted ? (options.descend === true ? SortOrder.DESCEND : SortOrder.ASCEND) : SortOrder.NONE,
      sortTarget: sortTargets[options.sortBy ?? "key"],
      serializable: options.stale,
      keysOnly: options.keysOnly,
      countOnly: options.countOnly,
    },
    { signal: context.signal },
  );
  output.record(rangeJson(response));
  if (options.countOnly === true) {
    output.line(String(response.count));
    return;
  }
  const [first] = response.kvs;
  if (single) {
    if (first === undefined) throw new CliFailure("notFound", `Cannot find the key ${key}`, { code: "NOT_FOUND" });
    if (options.keysOnly === true) output.line(showBytesOf(first.key));
    else writeValue(context, first.value);
    return;
  }
  if (options.keysOnly === true) for (const found of response.kvs) output.line(showBytesOf(found.key));
  else output.table(keyValueColumns, response.kvs.map(keyValueRow));
  if (response.more && options.limit === undefined)
    output.note(`${response.kvs.length} of ${response.count} keys; a higher --limit prints more`);
}

/** Prints a value unchanged, so that it can be piped. On a terminal, control characters are escaped. */
function writeValue(context: CommandContext, value: Uint8Array): void {
  if (context.output.json) return;
  if (context.output.style.width !== undefined) context.output.line(showBytesOf(value));
  else context.output.bytes(value);
}

function rangeJson(response: RangeResponse): Readonly<Record<string, unknown>> {
  return {
    revision: response.header?.revision ?? 0,
    count: response.count,
    more: response.more,
    kvs: response.kvs.map(keyValueJson),
  };
}

export async function put(
  context: CommandContext,
  key: string,
  value: string | undefined,
  options: PutOptions,
): Promise<void> {
  const { output } = context;
  const { key: keyBytes } = keyRange(key, undefined, {});
  // Node.js has replaced the invalid bytes of an argument, so different keys would become one.
  if (`${key}${value ?? ""}`.includes("\ufffd")) {
    throw new CliFailure("usage", "Cannot put: an argument is not UTF-8, or contains U+FFFD; nothing was written", {
      next: "pass such a value on standard input, and write such a key with etcdctl",
    });
  }
  if (options.create === true && options.ifRev !== undefined) {
    throw new CliFailure("usage", "Cannot put: specify only one of --create and --if-rev");
  }
  if (options.ignoreValue === true && value !== undefined) {
    throw new CliFailure("usage", "Cannot put: --ignore-value takes no value");
  }
  if (options.ignoreLease === true && options.lease !== undefined) {
    throw new CliFailure("usage", "Cannot put: specify only one of --ignore-lease and --lease");
  }
  const request = {
    key: keyBytes,
    value: options.ignoreValue === true ? undefined : await readValue(value, context.signal),
    lease: options.lease,
    prevKv: options.prev,
    ignoreValue: options.ignoreValue,
    ignoreLease: options.ignoreLease,
  };
  const client = await context.client(options);
  const expected = options.create === true ? 0 : options.ifRev;
  if (expected === undefined) {
    const response = await client.unary(kv.put, request, { signal: context.signal });
    report(context, response.header?.revision ?? 0, response.prevKv);
    return;
  }
  // The modification revision of a missing key is 0.
  const response = await client.unary(
    kv.txn,
    {
      compare: [
        {
          key: keyBytes,
          target: CompareTarget.MOD,
          result: CompareResult.EQUAL,
          targetUnion: { type: "modRevision", value: expected },
        },
      ],
      success: [{ request: { type: "requestPut", value: request } }],
      failure: [{ request: { type: "requestRange", value: { key: keyBytes, keysOnly: true } } }],
    },
    { signal: context.signal },
  );
  const [first] = response.responses;
  if (response.succeeded) {
    const put = first?.response?.type === "responsePut" ? first.response.value : undefined;
    report(context, response.header?.revision ?? 0, put?.prevKv);
    return;
  }
  const found = first?.response?.type === "responseRange" ? first.response.value.kvs[0] : undefined;
  const state = found === undefined ? "it does not exist" : `it was last changed at revision ${found.modRevision}`;
  output.record({ succeeded: false, revision: response.header?.revision ?? 0, modRevision: found?.modRevision ?? 0 });
  throw new CliFailure("conflict", `Cannot put ${key}: ${state}`, {
    code: "CONFLICT",
    next: "read the key again before you retry",
  });
}

function report(context: CommandContext, revision: number, previous: KeyValue | undefined): void {
  const { output } = context;
  output.record({ revision, ...(previous === undefined ? {} : { previous: keyValueJson(previous) }) });
  output.line(`revision ${revision}`);
  if (previous !== undefined) output.line(`previous ${showBytesOf(previous.value)}`);
}

export async function del(
  context: CommandContext,
  key: string,
  end: string | undefined,
  options: DelOptions,
): Promise<void> {
  const { output } = context;
  if (key === "" && options.prefix === true) throw emptyPrefix("'' --from-key");
  if (key === "" && end !== undefined) throw emptyStart('kv txn with del "\\u0000" END');
  const range = keyRange(key, end, options);
  const client = await context.client(options);
  const response = await client.unary(kv.deleteRange, { ...range, prevKv: options.prev }, { signal: context.signal });
  const previous = options.prev === true ? { previous: response.prevKvs.map(keyValueJson) } : {};
  output.record({ revision: response.header?.revision ?? 0, deleted: response.deleted, ...previous });
  output.line(`${response.deleted} deleted`);
  if (options.prev === true && response.prevKvs.length > 0)
    output.table(keyValueColumns, response.prevKvs.map(keyValueRow));
}

export async function compact(context: CommandContext, revision: number, options: ClientOptions): Promise<void> {
  const client = await context.client(options);
  const response = await client.unary(kv.compact, { revision }, { signal: context.signal });
  context.output.record({ revision: response.header?.revision ?? 0, compactRevision: revision });
  context.output.line(`compacted before revision ${revision}`);
}
