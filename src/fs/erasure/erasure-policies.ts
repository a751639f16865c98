/**
 * Checks the erasure coding policies of buckets against the cluster, and tells the nodes when there is work.
 *
 * erasure/placeable. A policy is accepted only if the live nodes can hold it. Unless it is forced, a drain or a removal
 *     is rejected if they could no longer hold one.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ErasureControl } from "../contents/content-store.ts";
import type { PolicyReport } from "../upkeep/upkeep-nodes.ts";
import { type ErasureLayout, shardCount, whyUnplaceable } from "./shard-layout.ts";
import type { BucketPolicy, ShardNodes, ShardPlacement } from "./shard-nodes.ts";

export interface ErasurePoliciesOptions {
  readonly nodes: Pick<ShardNodes, "recheck">;
  readonly placement: Pick<ShardPlacement, "allNodes" | "eligible" | "shardNodes">;
  /** Fails as database reads do. */
  readonly read: () => Promise<readonly BucketPolicy[]>;
  /** Makes all nodes audit their disks. */
  readonly requestAudit: () => void;
}

const zonesOf = (nodes: ShardPlacement["eligible"]): readonly string[] => nodes.map(({ zone }) => zone);

export class ErasurePolicies implements ErasureControl {
  readonly #options: ErasurePoliciesOptions;
  /** The buckets that were changed through this node since the last `refresh`. */
  readonly #changed = new Set<string>();

  constructor(options: ErasurePoliciesOptions) {
    this.#options = options;
  }

  /** erasure/placeable */
  whyRejected(layout: ErasureLayout): string | undefined {
    return whyUnplaceable(layout, zonesOf(this.#options.placement.eligible.filter(({ isDead }) => !isDead)));
  }

  policyChanged(): void {
    const { nodes, placement } = this.#options;
    for (const node of placement.allNodes) {
      nodes.recheck(node).catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error; // otherwise it reads the policies at its next check
      });
    }
  }

  bucketChanged(bucket: string): void {
    this.#changed.add(bucket);
  }

  /** Reads the policies, and requests an audit if one of their buckets has changed: it finds the new blobs. */
  async refresh(): Promise<readonly BucketPolicy[]> {
    const policies = await this.#options.read();
    if (policies.some(({ bucket }) => this.#changed.has(bucket))) this.#options.requestAudit();
    this.#changed.clear();
    return policies;
  }

  async report(): Promise<readonly PolicyReport[]> {
    const zones = zonesOf(this.#options.placement.eligible);
    return (await this.#options.read()).map(({ bucket, layout }) => {
      const why = whyUnplaceable(layout, zones);
      const effect = zones.length < shardCount(layout) ? "; its files are stored as copies meanwhile" : "";
      return { bucket, ...layout, ...(why !== undefined && { problem: why + effect }) };
    });
  }

  /** The nodes that own shards under the current policies. */
  async shardNodes(): Promise<readonly NodeId[]> {
    return (await this.#options.read()).flatMap(({ layout }) => this.#options.placement.shardNodes(layout));
  }

  /** erasure/placeable. Undefined: no policy needs the node. */
  async whyNeeded(node: NodeId): Promise<string | undefined> {
    const policies = await this.#options.read();
    const before = this.#options.placement.eligible;
    if (!before.some(({ id }) => id === node)) return undefined;
    const after = before.filter(({ id, isDead }) => id !== node && !isDead);
    for (const { bucket, layout } of policies) {
      const why = whyUnplaceable(layout, zonesOf(after));
      const losesNodes = before.length >= shardCount(layout) && after.length < shardCount(layout);
      if (why !== undefined && (losesNodes || whyUnplaceable(layout, zonesOf(before)) === undefined))
        return `the bucket ${bucket} is erasure-coded, and without this node ${why}`;
    }
    return undefined;
  }
}
