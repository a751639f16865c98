/**
 * `althing kv watch`: prints changes as they happen.
 *
 * cli-watch/exactly-once. Every event is printed exactly once. After a broken stream the watch continues at another
 *     node, after the last revision whose events were all printed.
 */
import { watch as watchMethod } from "../../api/etcd.ts";
import type { InferInput } from "../../base/protobuf.ts";
import { clock } from "../../client/clock.ts";
import type { GrpcClient } from "../../client/grpc/client.ts";
import { GrpcError, isInterruption } from "../../client/grpc/status.ts";
import { EventType, type KeyValue, type WatchCreateRequest, type WatchResponse } from "../../coordination/messages.ts";
import { sleep } from "../../ports/clock.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { keyValueJson } from "../etcd/key-values.ts";
import { keyRange, type RangeOptions } from "../etcd/range.ts";
import { showBytesOf } from "../etcd/text.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";

interface WatchOptions extends ClientOptions, RangeOptions {
  readonly rev?: number;
  readonly prev?: boolean;
  readonly limit?: number;
}

const RETRY_MS = 250;
/** The server's own progress notifications are ten minutes apart by default, and it may keep less history. */
const PROGRESS_MS = 1_000;

export async function watch(
  context: CommandContext,
  key: string,
  end: string | undefined,
  options: WatchOptions,
): Promise<ExitName> {
  const { output, signal } = context;
  const range = keyRange(key, end, options);
  const client = await context.client(options);
  let next = options.rev ?? 0;
  let remaining = options.limit ?? Number.POSITIVE_INFINITY;
  let opened = false;
  while (!signal.aborted) {
    try {
      const create = { ...range, startRevision: next, prevKv: options.prev, progressNotify: true };
      for await (const response of responses(client, create, signal)) {
        throwIfCanceled(response);
        if (response.created) {
          // A watch from "now" starts after the revision at which the server created it.
          if (next === 0) next = (response.header?.revision ?? 0) + 1;
          output.note(
            opened ? `Resumed the watch at ${client.endpoint}` : `Watching at ${client.endpoint}; Ctrl-C stops`,
          );
          opened = true;
        } else if (response.events.length === 0) {
          // A progress notification: nothing has changed up to its revision, so that history may be compacted.
          next = Math.max(next, (response.header?.revision ?? 0) + 1);
        }
        for (const event of response.events) {
          if (event.kv === undefined) continue;
          printEvent(context, event.type, event.kv, event.prevKv);
          // One response holds all events of a revision, because the request does not set `fragment`.
          next = event.kv.modRevision + 1;
          if (--remaining === 0) return "success";
        }
      }
    } catch (error) {
      if (!opened || !isInterruption(error)) throw error;
      output.note(`The watch at ${error.endpoint} was interrupted: ${error.message}`);
    }
    if (signal.aborted) break;
    client.avoid();
    await untilReachable(client, signal);
  }
  return "interrupted";
}

async function* responses(
  client: GrpcClient,
  create: InferInput<typeof WatchCreateRequest>,
  signal: AbortSignal,
): AsyncGenerator<WatchResponse> {
  const stream = await client.stream(watchMethod, { signal });
  stream.send({ requestUnion: { type: "createRequest", value: create } });
  const requestProgress = (): void => {
    stream.send({ requestUnion: { type: "progressRequest", value: {} } });
    timer = clock.timer(PROGRESS_MS, requestProgress);
  };
  let timer = clock.timer(PROGRESS_MS, requestProgress);
  try {
    yield* stream;
  } finally {
    timer.cancel();
  }
}

/** A watch survives a cluster restart: it waits until a node responds or the user interrupts it. */
async function untilReachable(client: GrpcClient, signal: AbortSignal): Promise<void> {
  await sleep(clock, RETRY_MS, signal);
  while (!signal.aborted) {
    try {
      const probe = await client.stream(watchMethod, { signal });
      probe.cancel();
      return;
    } catch (error) {
      if (!(error instanceof GrpcError)) throw error;
      await sleep(clock, RETRY_MS, signal);
    }
  }
}

function throwIfCanceled(response: WatchResponse): void {
  if (!response.canceled) return;
  if (response.compactRevision > 0) {
    const reason = `the history before revision ${response.compactRevision} was compacted`;
    throw new CliFailure("conflict", `Cannot watch from that revision: ${reason}`, {
      code: "COMPACTED",
      next: `read the keys, then watch with --rev ${response.compactRevision}`,
    });
  }
  throw new CliFailure(
    "failure",
    `Cannot watch: the server ended the watch${response.cancelReason === "" ? "" : `: ${response.cancelReason}`}`,
  );
}

function printEvent(context: CommandContext, type: number, found: KeyValue, previous: KeyValue | undefined): void {
  const { output } = context;
  const { style } = output;
  const name = type === EventType.DELETE ? "delete" : "put";
  output.record({
    type: name,
    ...keyValueJson(found),
    ...(previous === undefined ? {} : { previous: keyValueJson(previous) }),
  });
  const key = showBytesOf(found.key);
  const before = previous === undefined ? "" : style.dim(` (was ${showBytesOf(previous.value)})`);
  const revision = style.dim(String(found.modRevision));
  if (type === EventType.DELETE) output.line(`${style.bad("delete")} ${key} ${revision}${before}`);
  else output.line(`${style.ok("put")} ${key} ${showBytesOf(found.value)} ${revision}${before}`);
}
