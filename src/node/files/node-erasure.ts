/** Erasure coding on one node: wires the components of `fs/erasure/`. */
import type { Database } from "../../database/database.ts";
import { forLongReads } from "../../database/long-reads.ts";
import type { BlobNodes } from "../../fs/contents/blob-nodes.ts";
import type { ReplicatedContents } from "../../fs/contents/replicated-contents.ts";
import { combineSimd } from "../../fs/erasure/combine-simd.ts";
import { ErasurePolicies } from "../../fs/erasure/erasure-policies.ts";
import { LocalPieces } from "../../fs/erasure/local-pieces.ts";
import type { Combine } from "../../fs/erasure/reed-solomon.ts";
import type { ShardNodes, ShardPlacement } from "../../fs/erasure/shard-nodes.ts";
import { ShardReader } from "../../fs/erasure/shard-reader.ts";
import { ShardUpkeep } from "../../fs/erasure/shard-upkeep.ts";
import { bucketPolicies, withBuckets } from "../../fs/objects/bucket-references.ts";
import type { VerifyingNodes } from "../../fs/upkeep/verified-pieces.ts";
import type { Ports } from "../../ports/ports.ts";
import type { BranchBlobs } from "./branch-blobs.ts";
import type { LocalBlobs } from "./local-blobs.ts";

export interface ErasureTuning {
  /** Smaller blobs stay copies. Default 1 MiB. */
  readonly codedBytesMin?: number;
  /** Default: WebAssembly SIMD. */
  readonly combine?: Combine;
}

export interface NodeErasureOptions extends ErasureTuning {
  readonly ports: Pick<Ports, "clock" | "observer" | "random">;
  readonly database: Database;
  readonly branches: Pick<BranchBlobs, "codedBuckets">;
  readonly local: LocalBlobs;
  readonly nodes: ShardNodes & VerifyingNodes & Pick<BlobNodes, "put">;
  readonly placement: ShardPlacement;
  /** The contents need the reader of shards, so they are created later. */
  readonly contents: () => Pick<ReplicatedContents, "readBlob" | "fetcher" | "requestAudit">;
  readonly blobBytes: number;
}

export interface NodeErasure {
  readonly policies: ErasurePolicies;
  readonly reader: ShardReader;
  readonly upkeep: ShardUpkeep;
}

const CODED_BYTES_MIN: number = 1024 * 1024;

export function nodeErasure(options: NodeErasureOptions): NodeErasure {
  const { ports, database, local, nodes, placement, contents, blobBytes } = options;
  const { combine = combineSimd, codedBytesMin = CODED_BYTES_MIN } = options;
  const { clock, observer } = ports;
  const policies = new ErasurePolicies({
    nodes,
    placement,
    read: () => bucketPolicies(database),
    requestAudit: () => contents().requestAudit(),
  });
  const reader = new ShardReader({ clock, observer, nodes, placement, combine, buffers: local.readBuffers });
  const upkeep = new ShardUpkeep({
    ...{ ports, nodes, placement, combine, blobBytes, codedBytesMin },
    pieces: new LocalPieces(clock, () => local.store()),
    policies: () => policies.refresh(),
    withBuckets: (work) => withBuckets(forLongReads(database, ports), work),
    branchBuckets: (ofMain) => options.branches.codedBuckets(ofMain),
    fetchedCopies: () => contents().fetcher.fetchedCount,
    readBlob: (id) => contents().readBlob(id),
    recycle: (part) => local.readBuffers.release(part),
    put: (blob) => nodes.put(nodes.self, blob, new AbortController().signal),
  });
  return { policies, reader, upkeep };
}
