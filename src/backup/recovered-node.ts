/**
 * Creates a single-node cluster from the data directory of the last surviving node of another cluster.
 * Leaves  reading the old directory to `survivor/surviving-node.ts`, and writing the new one to `restored-node.ts`.
 *
 * recover/new-cluster-key. The new directory has a new cluster key (handshake/same-cluster). If a lost node
 *     returns, it and the new cluster reject each other, so their histories never mix.
 * recover/keeps-removed. The new cluster rejects the nodes that the survivor has rejected, and does not reuse their
 *     ids. Their certificates are still valid, and the new identity is no secret.
 * recover/distinct-log. Each recovery starts a different log, even from the same directory, because its digest is
 *     random.
 */
import { snapshotFile } from "../coordination/snapshot-file.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";
import { type KeyspaceRows, type KeyspaceSize, measureKeyspace } from "./keyspace-rows.ts";
import { RecoveredCounters } from "./recovered-counters.ts";
import { RecoveredReferences } from "./recovered-references.ts";
import { createCluster, type NewClusterPlan, type RestoredMember } from "./restored-node.ts";
import type { StoppedSubscribers } from "./restored-subscribers.ts";
import type { SurvivingNode } from "./survivor/surviving-node.ts";

const DIGEST_BYTES = 32;
/** Yields to the event loop after this many pages, so that signals are handled. */
const PAGES_PER_YIELD = 8;
/** Used if the old cluster did not list the node yet. `althing member update` changes it. */
const UNKNOWN_ADDRESS = "127.0.0.1:7401";

export interface RecoveryPlan extends Pick<NewClusterPlan, "open" | "signal" | "keepRevisions"> {
  /** The data directory to create. It must be missing or empty. */
  readonly directory: string;
  readonly cluster: string;
  readonly ports: { readonly kernels: Kernels; readonly random: Random };
  /** Called with the number of keys read so far. The keys are first counted, then copied. */
  readonly onProgress?: (step: "counting" | "copying", keys: number) => void;
}

export interface RecoveredNode {
  readonly member: Omit<RestoredMember, "directory">;
  readonly keyspace: Pick<KeyspaceSize, "keys" | "bytes">;
  readonly subscribers: StoppedSubscribers;
}

/** Fails with DATA_CORRUPT if a value in the old directory is damaged, and with errors of the new directory's disk. */
export async function recoverNode(survivor: SurvivingNode, plan: RecoveryPlan): Promise<RecoveredNode> {
  const { directory, cluster, ports, onProgress, signal, ...rest } = plan;
  const { identity, members, self, store } = survivor;
  const { kernels, random } = ports;
  const { nodeId: id, consensus } = identity;
  const member = {
    id,
    name: self?.name ?? `node-${id}`,
    address: self?.address ?? UNKNOWN_ADDRESS,
    clientUrls: self?.clientUrls ?? [],
  };
  const rows = rowsOf(survivor, signal);
  const counters = new RecoveredCounters(store.directory);
  const references = new RecoveredReferences();
  const measured = await measureKeyspace(counters.observing(references.observing(rows)), {
    onProgress: ({ keys }) => onProgress?.("counting", keys),
  });
  const keyspace = { ...measured, keys: measured.keys + counters.addedKeys + references.addedKeys };
  while (store.compactStep()); // otherwise the snapshot would do it
  const { webhooks, slots } = await createCluster({
    ...rest,
    content: {
      snapshot: async function* () {
        const snapshot = store.snapshot();
        try {
          yield* snapshotFile(snapshot.chunks(), kernels);
        } finally {
          snapshot.close();
        }
      },
      rows: counters.rowsOf(references.rowsOf(rows)), // recover/ids-not-reused, recover/references-counted
    },
    digest: random.bytes(DIGEST_BYTES), // recover/distinct-log
    keyspace,
    cluster,
    consensus,
    members: [{ ...member, directory }],
    oldSecret: identity.key?.secret,
    usedIds: Math.max(id, ...members.map((one) => one.id)),
    removed: [...(identity.removed?.keys() ?? [])], // recover/keeps-removed
    onProgress: (_, keys) => onProgress?.("copying", keys),
    ...(signal === undefined ? {} : { signal }),
  });
  return { member, keyspace, subscribers: { webhooks, slots } };
}

function rowsOf({ keyspace }: SurvivingNode, signal: AbortSignal | undefined): KeyspaceRows {
  return async function* (visitor) {
    let pages = 0;
    for (const page of keyspace.pages()) {
      for (const { key, value } of page) visitor(key, key.length, value, 0, value.length);
      yield;
      if (++pages % PAGES_PER_YIELD !== 0) continue;
      await new Promise((resolve) => setImmediate(resolve));
      signal?.throwIfAborted();
    }
  };
}
