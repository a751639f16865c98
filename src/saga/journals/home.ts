/**
 * The home of an embedded node: the keys under which its process writes the entries of runs, on a tablet that this node leads.
 * Owns    making that tablet, and naming the node as its leader.
 * Leaves  which entries go there to `database-journal.ts`; moving the leadership to the tablet's controller.
 * Source  leaders near the writer: Corbett et al. 2012 (Spanner), section 2.2. The decision is ADR 36.
 *
 * V1. Where a tablet is and who leads it changes only how fast a write is. Homes are ordinary keys, which every process reads wherever they are.
 * V2. An operator's word counts more: a tablet that is pinned to other nodes stays, and a drained node gets none.
 *
 * Homes sort before all other rows of the journal, so they do not part those from the rows that `ctx.tx` writes:
 *
 *     … | at 0000000001 | at 0000000002 | at 0000000003 | bell, desk, history, run, state, …, ["orders", 17]
 *         node 1 leads    node 2 leads    node 3 leads
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { equalBytes } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { encodeKey } from "../../database/database-key.ts";
import { containsKey, containsRange, type KeyRange, rangesOverlap } from "../../keyspace/key-range.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { homePart, key } from "./journal-rows.ts";

export interface Home {
  readonly node: number;
  /** The node is to lead its tablet. Until then a write there would gain nothing. */
  readonly isPlaced: boolean;
  close(): void;
}

interface Tablet {
  readonly tablet: GroupId;
  readonly range: KeyRange;
  readonly replicas: readonly NodeId[];
  readonly pinned: boolean;
}

/** What a home needs of `node.keyspace`. */
export interface HomeKeyspace {
  nodes(): Promise<readonly { readonly node: NodeId; readonly zone: string; readonly drained: boolean }[]>;
  tablets(): Promise<readonly Tablet[]>;
  split(tablet: GroupId, at: Uint8Array): Promise<unknown>;
  move(tablet: GroupId, to: readonly NodeId[]): Promise<void>;
}

/** A pinned tablet keeps its number of replicas when the cluster grows. So none is pinned before it has all. */
const REPLICAS = 3;
/** Nodes come, go and are drained. */
const LOOK_MS = 300_000;
/** The usual cause of a failure is that another node is splitting the same tablet. */
const BACKOFF: Backoff = { initialDelayMs: 200, maxDelayMs: LOOK_MS };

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
  #timer: Timer | undefined;
  #isClosed = false;

  /** It begins at once, and nobody has to wait for it. */
  constructor(node: NodeId, keyspace: HomeKeyspace, clock: Clock, failed: (error: unknown) => void) {
    this.node = node;
    this.#keyspace = keyspace;
    this.#clock = clock;
    this.#failed = failed;
    void this.#keep(0);
  }

  get isPlaced(): boolean {
    return this.#isPlaced;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  async #keep(previousFailures: number): Promise<void> {
    let isPlaced: boolean | undefined;
    try {
      isPlaced = await this.#place();
    } catch (error) {
      if (!this.#isClosed && !hasCode(error, "CONFLICT")) this.#failed(error);
    }
    this.#isPlaced = isPlaced ?? this.#isPlaced;
    const isDone = isPlaced !== undefined;
    if (this.#isClosed) return;
    const failures = isDone ? 0 : previousFailures + 1;
    this.#timer = this.#clock.timer(isDone ? LOOK_MS : backoffMs(BACKOFF, failures), () => void this.#keep(failures));
  }

  /** One change after the other, each from what is true then. Resolves with whether this node is to lead all of its home; undefined: the keyspace is just being made. */
  async #place(): Promise<boolean | undefined> {
    const keyspace = this.#keyspace;
    const home = homeRange(this.node);
    while (!this.#isClosed) {
      const nodes = (await keyspace.nodes()).filter(({ drained }) => !drained);
      const self = nodes.find(({ node }) => node === this.node);
      if (self === undefined || nodes.length < REPLICAS) return false; // V2
      const tablets = (await keyspace.tablets()).filter(({ range }) => rangesOverlap(range, home));
      if (tablets.length === 0) return undefined;
      const next = tablets.find(({ pinned }) => !pinned);
      if (next === undefined) return tablets.every(({ replicas }) => replicas[0] === this.node); // V2
      if (next.replicas.length < REPLICAS) return false;
      if (containsRange(home, next.range)) {
        // If it has no replica yet, it takes that of a node in its zone.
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
