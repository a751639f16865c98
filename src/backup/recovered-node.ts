/**
 * Makes a new cluster of one node from the data folder of another node: the last one that is left of its cluster.
 * Leaves  reading the old folder to `backup/survivor/surviving-folder.ts`, and filling the new one to `restored-node.ts`.
 *
 * X1. The new folder has another cluster key (K2 of `group/peers/handshake.ts`). So if a lost node comes back, the new cluster
 *     and the old node refuse each other, and their histories never mix.
 * X2. Each recovery begins another log, also of the same folder, because its digest is drawn.
 */
import { snapshotFile } from "../coordination/snapshot-file.ts";
import type { SurvivingFolder } from "./survivor/surviving-folder.ts";
import type { Kernels } from "../ports/kernels.ts";
import type { Random } from "../ports/random.ts";
import { type KeyspaceRows, type KeyspaceSize, measureKeyspace } from "./keyspace-rows.ts";
import { makeCluster, type NewClusterPlan, type RestoredMember } from "./restored-node.ts";

const DIGEST_BYTES = 32;
/** Between so many pages other work gets its turn, such as Ctrl-C. */
const PAGES_AT_ONCE = 8;
/** For a node that its cluster had not listed yet. `althing member update` changes it. */
const UNKNOWN_ADDRESS = "127.0.0.1:7401";

export interface RecoveryPlan extends Pick<NewClusterPlan, "open" | "secret" | "signal" | "keepHistory"> {
  /** The data folder to make. It must be missing or empty. */
  readonly folder: string;
  /** The name of the new cluster. */
  readonly cluster: string;
  readonly ports: { readonly kernels: Kernels; readonly random: Random };
  /** Called with the number of keys of the keyspace that were read. First all keys are counted, then they are copied. */
  readonly onProgress?: (step: "counting" | "copying", keys: number) => void;
}

export interface RecoveredNode {
  readonly member: Omit<RestoredMember, "folder">;
  readonly keyspace: Pick<KeyspaceSize, "keys" | "bytes">;
}

/** Fails with DATA_CORRUPT if a value of the old folder is damaged, and with errors of the new folder's disk. */
export async function recoverNode(survivor: SurvivingFolder, plan: RecoveryPlan): Promise<RecoveredNode> {
  const { folder, cluster, ports, onProgress, signal, ...rest } = plan;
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
  const keyspace = await measureKeyspace(async (take) => {
    let keys = 0;
    await rows((page) => {
      keys += page.length;
      onProgress?.("counting", keys);
      return take(page);
    });
  });
  while (store.compactStep()); // otherwise the snapshot would do it
  await makeCluster({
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
      rows,
    },
    digest: random.bytes(DIGEST_BYTES), // X2
    keyspace,
    cluster,
    consensus,
    members: [{ ...member, folder }],
    oldSecret: identity.key?.secret,
    usedIds: Math.max(id, ...members.map((one) => one.id)),
    onProgress: (_, keys) => onProgress?.("copying", keys),
    ...(signal === undefined ? {} : { signal }),
  });
  return { member, keyspace };
}

function rowsOf({ keyspace }: SurvivingFolder, signal: AbortSignal | undefined): KeyspaceRows {
  return async (take) => {
    let pages = 0;
    for (const page of keyspace.pages()) {
      await take(page);
      if (++pages % PAGES_AT_ONCE !== 0) continue;
      await new Promise((resolve) => setImmediate(resolve));
      signal?.throwIfAborted();
    }
  };
}
