/**
 * The home of an embedded node: the key range where its process writes run entries, on a tablet that this node leads.
 * Owns    creating that tablet, and designating the node as its leader.
 * Leaves  which entries go there to `database-journal.ts`; leadership transfer to the tablet's controller.
 * Source  leaders near the writer: Corbett et al. 2012 (Spanner), section 2.2. The decision is design/sagas.md#workers.
 *
 * saga-home/speed-only. Placement and leadership affect only write speed. Homes are keys that every process can read.
 * saga-home/operator-wins. Operator decisions take precedence: a tablet pinned to other nodes stays there, and a
 *     drained node gets none.
 *
 * Homes sort before all other journal rows, so they do not separate those from the rows that `ctx.tx` writes:
 *
 *     … | at 0000000001 | at 0000000002 | at 0000000003 | channel, dispatch, history, run, state, …, ["orders", 17]
 *         node 1 leads    node 2 leads    node 3 leads
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { equalBytes } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { encodeKey } from "../../database/database-key.ts";
import { containsKey, containsRange, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { homePart, key } from "./journal-rows.ts";

export interface Home {
  readonly node: number;
  /** The node is the designated leader of its tablet. Until then, writing there has no benefit. */
  readonly isPlaced: boolean;
  close(): void;
}

interface Tablet {
  readonly tablet: GroupId;
  readonly range: KeyRange;
  readonly replicas: readonly NodeId[];
  readonly pinned: boolean;
}

/** The part of `node.keyspace` that a home uses. */
export interface HomeKeyspace {
  nodes(): Promise<readonly { readonly node: NodeId; readonly zone: string; readonly drained: boolean }[]>;
  tablets(): Promise<readonly Tablet[]>;
  split(tablet: GroupId, at: Uint8Array): Promise<unknown>;
  move(tablet: GroupId, to: readonly NodeId[]): Promise<void>;
}

/** A pinned tablet keeps its number of replicas when the cluster grows. So none is pinned before it has all. */
const REPLICAS = 3;
/** Placement is rechecked because nodes join, leave and are drained. */
const RECHECK_MS = 300_000;
/** The usual cause of a failure is that another node is splitting the same tablet. */
const BACKOFF: Backoff = { initialDelayMs: 200, maxDelayMs: RECHECK_MS };

export function homeRange(node: number): { readonly from: Uint8Array; readonly to: Uint8Array } {
  const first = (of: number): Uint8Array => encodeKey("place a home", key(homePart(of)), Number.POSITIVE_INFINITY);
  return { from: first(node), to: first(node + 1) };
}

export class NodeHome implements Home {
  readonly node: NodeId;
  readonly #keyspace: HomeKeyspace;
  readonly #clock: Clock;
  readonly #failed: (error: unknown) => void;
  #isPlaced = false;
  readonly #closed = new AbortController();

  /** Starts placement in the background. */
  constructor(node: NodeId, keyspace: HomeKeyspace, clock: Clock, failed: (error: unknown) => void) {
    this.node = node;
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.#failed = failed;
    void this.#maintain();
  }

  get isPlaced(): boolean {
    return this.#isPlaced;
  }

  close(): void {
    this.#closed.abort();
  }

  async #maintain(): Promise<void> {
    const { signal } = this.#closed;
    for (let failures = 0; !signal.aborted;) {
      let isPlaced: boolean | undefined;
      try {
        isPlaced = await this.#place();
      } catch (error) {
        if (!signal.aborted && !hasCode(error, "CONFLICT")) this.#failed(error);
      }
      this.#isPlaced = isPlaced ?? this.#isPlaced;
      failures = isPlaced === undefined ? failures + 1 : 0;
      await sleep(this.#clock, failures === 0 ? RECHECK_MS : backoffMs(BACKOFF, failures), signal);
    }
  }

  /** Applies one change at a time. True: this node is to lead its whole home. Undefined: there is no keyspace yet. */
  async #place(): Promise<boolean | undefined> {
    const keyspace = this.#keyspace;
    const home = homeRange(this.node);
    while (!this.#closed.signal.aborted) {
      const nodes = (await keyspace.nodes()).filter(({ drained }) => !drained);
      const self = nodes.find(({ node }) => node === this.node);
      if (self === undefined || nodes.length < REPLICAS) return false; // saga-home/operator-wins
      const tablets = (await keyspace.tablets()).filter(({ range }) => rangesOverlap(range, home));
      if (tablets.length === 0) return undefined;
      const next = tablets.find(({ pinned }) => !pinned);
      // saga-home/operator-wins
      if (next === undefined) return tablets.every(({ replicas }) => replicas[0] === this.node);
      if (next.replicas.length < REPLICAS) return false;
      if (containsRange(home, next.range)) {
        // If this node has no replica yet, it replaces that of a node in its zone.
        const rank = (id: NodeId): number => Number(nodes.find(({ node }) => node === id)?.zone === self.zone);
        const others = next.replicas.filter((id) => id !== this.node).toSorted((a, b) => rank(a) - rank(b));
        await keyspace.move(next.tablet, [this.node, ...others.slice(0, REPLICAS - 1)]);
        if (tablets.length === 1) return true;
      } else {
        const isAcross = containsKey(next.range, home.from) && !equalBytes(next.range.from, home.from);
        await keyspace.split(next.tablet, isAcross ? home.from : home.to);
      }
    }
    return false;
  }
}
