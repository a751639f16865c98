/** `althing kv elect`: campaigns for leadership and keeps it, or prints the leader when it changes. */
import { election } from "../../api/etcd.ts";
import { utf8 } from "../../base/bytes.ts";
import { shellWord } from "../../base/shell-word.ts";
import { clock } from "../../client/clock.ts";
import type { GrpcClient } from "../../client/grpc/client.ts";
import { isInterruption } from "../../client/grpc/status.ts";
import { sleep } from "../../ports/clock.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { withLease } from "../etcd/held-lease.ts";
import { jsonBytes, showBytesOf } from "../etcd/text.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { untilAborted } from "../stop-signal.ts";

interface ElectOptions extends ClientOptions {
  readonly ttl: number;
  readonly observe?: boolean;
  readonly limit?: number;
}

/** A campaign may take any time; only Ctrl-C ends it. */
const WAIT_MS: number = Number.POSITIVE_INFINITY;
const RETRY_MS = 250;

export async function elect(
  context: CommandContext,
  name: string,
  value: string | undefined,
  options: ElectOptions,
): Promise<ExitName> {
  const client = await context.client(options);
  if (options.observe === true) {
    if (value !== undefined)
      throw new CliFailure("usage", "Cannot campaign and observe together: --observe takes no value");
    return await listen(context, client, name, options.limit ?? Number.POSITIVE_INFINITY);
  }
  if (value === undefined) {
    throw new CliFailure("usage", "Cannot campaign without a value to publish", {
      next: `${clusterHint(`kv elect ${shellWord(name)} VALUE`)}, or --observe`,
    });
  }
  return await campaign(context, client, name, value, options);
}

async function campaign(
  context: CommandContext,
  client: GrpcClient,
  name: string,
  value: string,
  options: ElectOptions,
): Promise<ExitName> {
  const { output, signal } = context;
  const failure = (reason: string): CliFailure =>
    new CliFailure("failure", `Cannot keep the leadership of ${name}: ${reason}`, { code: "LEADERSHIP_LOST" });
  const holding = { ttl: options.ttl, what: "leadership", failure } as const;
  await withLease(context, client, holding, async ({ id, lost, acquire, monitor }) => {
    const request = { name: utf8(name), lease: id, value: utf8(value) };
    const won = await acquire(() => client.unary(election.campaign, request, { signal, timeoutMs: WAIT_MS }));
    const key = won.leader?.key ?? new Uint8Array(0);
    monitor(key);
    output.record({
      event: "elected",
      election: name,
      value,
      ...jsonBytes("key", key),
      revision: won.leader?.rev ?? 0,
    });
    output.line(showBytesOf(key));
    output.note(`Elected; Ctrl-C resigns`);
    await Promise.race([untilAborted(signal), lost]);
  });
  return "interrupted";
}

/** Prints each leader once. After a broken stream it prints the leader only if it has changed since. */
async function listen(context: CommandContext, client: GrpcClient, name: string, count: number): Promise<ExitName> {
  const { output, signal } = context;
  let remaining = count;
  let last = "";
  let opened = false;
  while (!signal.aborted) {
    try {
      const stream = await client.stream(election.observe, { signal });
      stream.send({ name: utf8(name) });
      stream.finish();
      opened = true;
      for await (const { kv } of stream) {
        const revision = kv === undefined ? "" : `${kv.modRevision}`;
        if (kv === undefined || revision === last) continue;
        last = revision;
        output.record({
          event: "winner",
          election: name,
          ...jsonBytes("value", kv.value),
          ...jsonBytes("key", kv.key),
          revision: kv.modRevision,
        });
        output.line(showBytesOf(kv.value));
        if (--remaining === 0) return "success";
      }
    } catch (error) {
      if (!opened || !isInterruption(error)) throw error;
      output.note(`The stream from ${error.endpoint} was interrupted: ${error.message}`);
    }
    client.avoid();
    await sleep(clock, RETRY_MS, signal);
  }
  return "interrupted";
}
