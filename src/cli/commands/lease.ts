/** `althing kv lease grant | revoke | keep-alive | ttl | list`. Lease ids are hexadecimal, as in etcd's tools. */

import { lease } from "../../api/etcd.ts";
import { fromValidUtf8 } from "../../base/bytes.ts";
import { formatId } from "../../client/etcd/format-id.ts";
import { keepLease } from "../../client/etcd/keep-lease.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { showBytesOf } from "../etcd/text.ts";
import { CliFailure } from "../failure.ts";

interface GrantOptions extends ClientOptions {
  readonly id?: bigint;
}

interface KeepAliveOptions extends ClientOptions {
  readonly once?: boolean;
}

interface TtlOptions extends ClientOptions {
  readonly keys?: boolean;
}

export async function grant(context: CommandContext, seconds: number, options: GrantOptions): Promise<void> {
  const client = await context.client(options);
  const response = await client.unary(lease.grant, { ttl: seconds, id: options.id }, { signal: context.signal });
  context.output.record({ id: formatId(response.id), ttl: response.ttl });
  context.output.line(formatId(response.id));
  if (response.ttl !== seconds) context.output.note(`The cluster grants ${response.ttl} seconds`);
}

export async function revoke(context: CommandContext, id: bigint, options: ClientOptions): Promise<void> {
  const client = await context.client(options);
  await client.unary(lease.revoke, { id: signed(id) }, { signal: context.signal });
  context.output.record({ id: formatId(id), revoked: true });
  context.output.line(`revoked ${formatId(id)}`);
}

/** Prints the time to live after each renewal. The exit code is 4 if the lease does not exist. */
export async function keepAlive(context: CommandContext, id: bigint, options: KeepAliveOptions): Promise<void> {
  const { output, signal } = context;
  const client = await context.client(options);
  for await (const ttl of keepLease(client, signed(id), signal)) {
    if (ttl <= 0) throw leaseNotFound(id);
    output.record({ id: formatId(id), ttl });
    output.line(`renewed ${formatId(id)}, TTL ${ttl} s`);
    if (options.once === true) break;
  }
}

export async function ttl(context: CommandContext, id: bigint, options: TtlOptions): Promise<void> {
  const { output } = context;
  const client = await context.client(options);
  const response = await client.unary(
    lease.timeToLive,
    { id: signed(id), keys: options.keys },
    { signal: context.signal },
  );
  if (response.ttl <= 0 && response.grantedTtl === 0) throw leaseNotFound(id);
  const keys = response.keys.map((key) => fromValidUtf8(key) ?? { base64: Buffer.from(key).toString("base64") });
  output.record({
    id: formatId(id),
    ttl: response.ttl,
    grantedTtl: response.grantedTtl,
    ...(options.keys === true ? { keys } : {}),
  });
  output.line(`${response.ttl} of ${response.grantedTtl} seconds left`);
  for (const key of response.keys) output.line(showBytesOf(key));
}

export async function list(context: CommandContext, options: ClientOptions): Promise<void> {
  const client = await context.client(options);
  const response = await client.unary(lease.list, {}, { signal: context.signal });
  const ids = response.leases.map((found) => formatId(found.id)).sort();
  context.output.record({ leases: ids });
  for (const id of ids) context.output.line(id);
}

function leaseNotFound(id: bigint): CliFailure {
  return new CliFailure("notFound", `Cannot find the lease ${formatId(id)}: it expired or was revoked`, {
    code: "NOT_FOUND",
  });
}

/** Lease ids are signed 64-bit integers in the protocol, and unsigned on the command line. */
function signed(id: bigint): bigint {
  return BigInt.asIntN(64, id);
}
