/**
 * Takes the image of a node in memory. It copies what a crash would leave, recovers that copy in a node without
 * services or ports, and closes it. So the original neither pauses nor changes, and no node from the image has a log to
 * replay.
 * Leaves  the bytes to `image-format.ts`, and the rows of SQL to `settle-sql.ts`.
 *
 * image/one-moment. The copy is made in one synchronous step, so an image has a transaction whole or not at all.
 * image/nothing-in-doubt. Transactions in flight are decided in the copy, except those of PREPARE TRANSACTION.
 *     Otherwise each node from the image would wait for their gateway.
 * image/current-timestamps. The oracle's bound is lowered to the last timestamp that it has issued. Otherwise a node
 *     from a new image would commit seconds in the future, and a read of a past time would miss those commits.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { Scope } from "../../base/scope.ts";
import { STATE_KEY } from "../../coordination/store/checkpoint.ts";
import { decodeState, encodeState } from "../../coordination/store/store-state.ts";
import { ignoreOperatingError } from "../../group/ignore-operating-error.ts";
import type { MemoryDisk } from "../../host/memory-disk.ts";
import { openMemoryPorts } from "../../host/node-ports.ts";
import { MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import type { BranchKeyspace } from "../../node/branches/branch.ts";
import { AlthingNode } from "../../node/node.ts";
import { currentPaths } from "../../node/retained-state.ts";
import type { KeyspaceAdmin } from "../../node/tablets/keyspace-admin.ts";
import type { Clock } from "../../ports/clock.ts";
import { noopObserver } from "../../ports/observer.ts";
import type { Ports } from "../../ports/ports.ts";
import { withoutListening } from "../../server/without-ports.ts";
import { inOwnTransaction } from "../../sql/storage/sql-transaction.ts";
import { MemoryEngine, memoryEngineOpener } from "../../storage/engine/memory-engine.ts";
import { checkedSizeOf, diskFrom, encodeImage, imageOf } from "./image-format.ts";
import { settleSql } from "./settle-sql.ts";

/** `disk`: that of `node`, or undefined if it has a directory. Fails with REQUEST_INVALID, QUOTA_EXCEEDED, CLOSED. */
export async function takeImage(node: AlthingNode, disk: MemoryDisk | undefined, version: string): Promise<Uint8Array> {
  if (disk === undefined) {
    const next = "start it with memory: true, or copy its data with a branch or a backup";
    throw new AlthingError("REQUEST_INVALID", `Cannot take an image: the node has a data directory; ${next}`);
  }
  const { consensus } = node.config;
  const { timestamps } = node.coordination;
  await timestamps.take(1); // waits for the election of a new node
  await node.group.checkpoint(); // a reservation that is only in the log would raise the bound again
  const crashed = imageOf(disk, consensus); // image/one-moment
  checkedSizeOf(crashed);
  const copy = diskFrom(crashed);
  const opened = openMemoryPorts({ observer: noopObserver }, copy);
  const ports = { ...opened, network: withoutListening(opened.network) };
  await lowerBound(ports, await timestamps.take(1));
  const last = await recover(ports, node, version);
  if (last !== undefined) await lowerBound(ports, last);
  return encodeImage(imageOf(copy, consensus), version);
}

/** Returns a timestamp above all that the copy has used, unless its oracle has none left. */
async function recover(ports: Ports, original: AlthingNode, packageVersion: string): Promise<number | undefined> {
  const config = { ...original.config, limits: { ...original.config.limits, logRetentionBytes: 0 } };
  await using scope = new Scope();
  const copy = scope.own(await AlthingNode.open(ports, memoryEngineOpener(ports), config, { packageVersion }));
  await settle(copy, original, ports.clock);
  const { oracle, timestamps } = copy.coordination;
  const last = oracle.takeUnproved(1);
  oracle.close();
  timestamps.close();
  return last;
}

async function settle(
  { keyspace, branches }: AlthingNode,
  { branches: originals }: AlthingNode,
  clock: Clock,
): Promise<void> {
  assert(
    keyspace !== undefined && branches !== undefined && originals !== undefined,
    "an embedded node holds the state",
  );
  const keyspaces = [MAIN_BRANCH, ...branches.list().map(({ id }) => id)].map(
    (id) => [id, branches.keyspaceOf(id)] as const,
  );
  // A tablet reports its transactions only when it has a leader, for which a read waits.
  for (const [, one] of keyspaces) await unlessEnded([one], readEachTablet(one));
  await endTransactions(keyspace.admin);
  for (const [id, one] of keyspaces) {
    if (id !== MAIN_BRANCH && originals.byId(id) === undefined) continue; // it has just been deleted or reset
    const source = originals.keyspaceOf(id);
    await unlessEnded([one, source], settleSql(one.service, source.service, clock));
  }
}

/** A branch may expire, or be deleted, while the image is taken. */
function unlessEnded(keyspaces: readonly BranchKeyspace[], work: Promise<unknown>): Promise<unknown> {
  return work.catch((error: unknown) => {
    if (!keyspaces.some(({ ended }) => hasCode(ended.reason, "NOT_FOUND"))) throw error;
  });
}

function readEachTablet({ service, descriptors }: BranchKeyspace): Promise<unknown> {
  const keys = descriptors.map(({ range }) => Uint8Array.of(...range.from, 0));
  return inOwnTransaction(service, 0, (reads) => reads.get(keys));
}

/** image/nothing-in-doubt. `resolve` rejects a prepared transaction, and one that has ended meanwhile. */
async function endTransactions(admin: KeyspaceAdmin): Promise<void> {
  const open = await admin.transactions({ limit: Number.MAX_SAFE_INTEGER });
  await Promise.all(open.map(({ transaction }) => admin.resolve(transaction).catch(ignoreOperatingError)));
}

/** image/current-timestamps. No node has the disk open. */
async function lowerBound(ports: Ports, timestampBound: number): Promise<void> {
  await using scope = new Scope();
  const engine = scope.own(await MemoryEngine.open(ports, currentPaths.meta));
  const stored = engine.get(STATE_KEY);
  assert(stored !== undefined, "the meta group has written a checkpoint");
  await engine.write([{ type: "put", key: STATE_KEY, value: encodeState({ ...decodeState(stored), timestampBound }) }]);
}
