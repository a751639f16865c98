/**
 * Checks the erasure coding policies of buckets against the cluster, and notifies the nodes when there is work.
 *
 * erasure/placeable. A policy is accepted only if the live nodes can hold it. Unless it is forced, a drain or a removal
 *     is rejected if they could no longer hold one. The zones are also checked for the nodes that really get shards.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ErasureControl } from "../contents/content-store.ts";
import type { PolicyReport } from "../upkeep/upkeep-nodes.ts";
import { type ErasureLayout, shardCount, whyCrowded, whyUnplaceable } from "./shard-layout.ts";
import type { BucketPolicy, ShardNodes, ShardPlacement } from "./shard-nodes.ts";

export interface ErasurePoliciesOptions {
  readonly nodes: Pick<ShardNodes, "recheck">;
  readonly placement: Pick<ShardPlacement, "allNodes" | "eligible" | "shardNodes" | "shardZones">;
  /** Fails as database reads do. */
  readonly read: () => Promise<readonly BucketPolicy[]>;
  /** Makes all nodes audit their disks. */
  readonly requestAudit: () => void;
}

export class ErasurePolicies implements ErasureControl {
  readonly #options: ErasurePoliciesOptions;
  /** The buckets that were changed through this node since the last `refresh`. */
  readonly #changed = new Set<string>();

  constructor(options: ErasurePoliciesOptions) {
    this.#options = options;
  }

  /** erasure/placeable */
  whyRejected(layout: ErasureLayout): string | undefined {
    return this.#whyUnplaceable(
      layout,
      this.#options.placement.eligible.filter(({ isDead }) => !isDead),
    );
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
    const { eligible } = this.#options.placement;
    return (await this.#options.read()).map(({ bucket, layout }) => {
      const why = this.#whyUnplaceable(layout, eligible);
      const effect = eligible.length < shardCount(layout) ? "; its files are stored as copies meanwhile" : "";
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
      const why = this.#whyUnplaceable(layout, after, node);
      const losesNodes = before.length >= shardCount(layout) && after.length < shardCount(layout);
      if (why !== undefined && (losesNodes || this.#whyUnplaceable(layout, before) === undefined))
        return `the bucket ${bucket} is erasure-coded, and without this node ${why}`;
    }
    return undefined;
  }

  #whyUnplaceable(layout: ErasureLayout, nodes: ShardPlacement["eligible"], without?: NodeId): string | undefined {
    const zones = nodes.map(({ zone }) => zone);
    const why = whyUnplaceable(layout, zones);
    if (why !== undefined || new Set(zones).size === 1) return why;
    const crowded = whyCrowded(layout, this.#options.placement.shardZones(layout, without));
    return crowded === undefined ? undefined : `${crowded}, because dead or nearly full nodes get no shards`;
  }
}
