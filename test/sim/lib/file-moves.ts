/**
 * Copies that move to other nodes, as a part of `files-scenario.ts`: a node is drained, or gets a tenth of the weight
 * of the others.
 *
 * - Some time after the faults a drained node may be removed.
 * - With `isWatched`: at no moment has a blob fewer copies than before the move, unless it has three. A node that is
 *   down counts with what it had.
 */
import { assert } from "../../../src/base/assert.ts";
import { nodeId } from "../../../src/base/ids.ts";
import type { NodeFiles } from "../../../src/node/files/node-files.ts";
import type { KeyspaceAdmin } from "../../../src/node/tablets/keyspace-admin.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { SimNode } from "../../../src/sim/sim-cluster.ts";
import { type BlobId, blobIdText } from "../../../src/storage/blobs/blob-id.ts";
import type { StoredBlobs } from "../../../src/storage/blobs/blob-store.ts";

export interface Move {
  readonly type: "drain" | "weight";
  readonly node: number;
  readonly atMs: number;
  /**
   * For runs in which no client deletes a file from `atMs` on, and no disk loses anything. At least one copy must move.
   */
  readonly isWatched: boolean;
}

interface MovingNode extends SimNode {
  readonly files: NodeFiles;
  readonly admin: KeyspaceAdmin;
}

const COPIES = 3;
const LOOK_MS = 10;
const patient = { timeoutMs: 20_000 };

export class FileMove<TNode extends MovingNode> {
  readonly #move: Move;
  readonly #named: (node: TNode) => Promise<readonly BlobId[]>;
  /** The last process of each node, and the last store that one of them had open. */
  readonly #nodes = new Map<number, TNode>();
  readonly #stores = new Map<number, StoredBlobs>();
  #isAsked = false;
  #hasMoved = false;
  #isOver = false;

  constructor(move: Move, named: (node: TNode) => Promise<readonly BlobId[]>) {
    this.#move = move;
    this.#named = named;
  }

  started(number: number, node: TNode): void {
    this.#nodes.set(number, node);
  }

  /** Until `end`. */
  async run(client: SimClient<TNode>): Promise<void> {
    const { type, node, atMs, isWatched } = this.#move;
    await client.sleep(atMs);
    const blobs = isWatched ? await answered(client, this.#named) : [];
    await this.#findStores(client);
    const before = blobs.map((id) => ({ id, nodes: this.#nodesWith(id) }));
    const weight = isWatched ? 1 : 100; // with the larger one, all of a few blobs can stay
    await answered(client, async ({ admin }) =>
      type === "drain"
        ? await admin.drain(nodeId(node), true, { force: true })
        : await admin.place(nodeId(node), { weight }),
    );
    this.#isAsked = true;
    while (isWatched && !this.#isOver) {
      await client.sleep(LOOK_MS);
      await this.#findStores(client);
      for (const { id, nodes } of before) {
        const now = this.#nodesWith(id);
        const facts = { blob: blobIdText(id), before: nodes, now };
        assert(now.length >= Math.min(nodes.length, COPIES), "a move never leaves a blob with fewer copies", facts);
        if (nodes.includes(node) && !now.includes(node)) this.#hasMoved = true;
      }
    }
  }

  /** Why the move is not complete. */
  async unfinished(client: SimClient<TNode>): Promise<string | undefined> {
    const { type, node, isWatched } = this.#move;
    if (!this.#isAsked) return "the move has not begun";
    if (isWatched && !this.#hasMoved) return "no copy has moved";
    if (type !== "drain") return undefined;
    const call = await client.call(1, ({ files }) => files.checkRemovable(nodeId(node)), patient);
    return call.type === "response" ? undefined : call.type === "error" ? String(call.error) : call.type;
  }

  end(): void {
    this.#isOver = true;
  }

  /** Does not wait for a store, because its process may have died while it opened it. */
  async #findStores(client: SimClient<TNode>): Promise<void> {
    for (const [number, { files }] of this.#nodes) {
      void files.local.store().then((store) => store !== undefined && this.#stores.set(number, store));
    }
    await client.sleep(0);
  }

  #nodesWith(id: BlobId): readonly number[] {
    return [...this.#stores].flatMap(([number, store]) => (store.isIntact(id) ? [number] : []));
  }
}

async function answered<TNode extends SimNode, T>(
  client: SimClient<TNode>,
  work: (node: TNode) => Promise<T>,
): Promise<T> {
  for (;;) {
    const call = await client.call(client.anyNode(), work, patient);
    if (call.type === "response") return call.value;
    await client.sleep(100);
  }
}
