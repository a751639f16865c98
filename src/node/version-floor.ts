/**
 * The *floor* of a node: the highest cluster version of which it knows that the cluster has it, or is being finalized
 * to it. The node neither starts on nor talks to a build that does not support its floor.
 * Owns    the floor, in memory and in the data directory. Leaves the active version to `cluster-version.ts`.
 *
 * version-floor/only-rises. The floor only rises, and only to a version that the directory has named.
 * version-floor/compatible-peers. Two nodes are connected only while each supports the floor of the other. The hello
 *     carries the floor, so a joining node has it before it receives any data.
 * version-floor/too-old-stops. A node that learns of a floor above its range stops.
 */
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { showVersions, type VersionRange } from "../config/cluster-version.ts";
import type { PeerVersions, VersionSource } from "../group/peers/hello.ts";
import type { StoredIdentity } from "./data-directory.ts";

export class VersionFloor implements VersionSource {
  readonly supported: VersionRange;
  /** Called after the floor has risen. */
  onRaised: (() => void) | undefined;
  readonly #identity: StoredIdentity;
  readonly #failed = new Deferred<unknown>();
  /** The newest version that each node supported in its last hello. */
  readonly #peerMax = new Map<NodeId, number>();
  #floor: number;

  constructor(identity: StoredIdentity, supported: VersionRange) {
    this.supported = supported;
    this.#identity = identity;
    this.#floor = identity.current.clusterVersion ?? 0;
  }

  /** The floor is 0 until this node has learned a version. */
  get versions(): PeerVersions {
    return { ...this.supported, floor: this.#floor };
  }

  /** Resolves with the reason why the node must stop: version-floor/too-old-stops, or a failed disk. */
  get failed(): Promise<unknown> {
    return this.#failed.promise;
  }

  /** The newest version that this node supports, and all nodes that have connected to it. */
  get newestCommon(): number {
    return Math.min(this.supported.max, ...this.#peerMax.values());
  }

  get isStored(): boolean {
    return this.#floor === (this.#identity.current.clusterVersion ?? 0);
  }

  onHello(from: NodeId, { max, floor }: PeerVersions): void {
    if (max >= this.supported.min) this.#peerMax.set(from, max);
    if (floor >= this.supported.min) this.raise(floor);
  }

  /** version-floor/only-rises */
  raise(version: number): void {
    if (version <= this.#floor) return;
    if (version > this.supported.max) {
      const why = `it requires cluster version ${version}, and this build supports only ${showVersions(this.supported)}`;
      const next = `start this node with a release that supports version ${version}`;
      this.#failed.resolve(new AlthingError("DATA_NEWER", `Cannot run in this cluster: ${why}`, { details: { next } }));
      return;
    }
    this.#floor = version;
    this.onRaised?.();
  }

  /** Makes the floor durable. Fails with DISK_FULL, DISK_FAILED. */
  async store(): Promise<void> {
    try {
      if (!this.isStored) await this.#identity.storeClusterVersion(this.#floor);
    } catch (error) {
      if (!hasCode(error, "DISK_FULL")) this.#failed.resolve(error);
      throw error;
    }
  }
}
