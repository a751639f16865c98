/**
 * The calls that fork a tablet for a branch, and how a node serves them. `branches/fork-driver.ts` makes them.
 *
 * A fork needs no log entry. Once the parent's leader has settled a range at a timestamp, its snapshot there is the
 * same on every replica that has caught up, so each of them can write the first state of the new group on its own.
 *
 * fork/settled-first. The leader waits for every undecided write at or below the timestamp, and accepts no more
 *     (closed-timestamp/settled). So a transaction is in all tablets of the branch or in none.
 * fork/caught-up. A replica forks only after it has applied and saved all that was committed by then.
 * fork/same-past. A replica rejects the fork if a range was cleared or merged in since the leader settled it, or if its
 *     horizon has passed the timestamp. Its snapshot could then differ from that of the other replicas.
 * fork/first-state-only. A node writes a fork only while it knows nothing else of the new tablet. Once it has the
 *     descriptor, a leader may send it the state instead.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type Configuration, sizedConfiguration } from "../../consensus/contract/configuration.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { type CallFamily, defineCalls } from "../../group/peers/typed-call.ts";
import { encodeBootstrapMeta } from "../../group/replica.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { containsRange, type KeyRange, keyRange } from "../../keyspace/key-range.ts";
import { MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import type { TabletResponse } from "../../txn/tablet-protocol.ts";
import type { TabletEngine } from "./tablet-engine.ts";
import type { TabletGroup, TabletReplicas } from "./tablet-replicas.ts";
import type { TabletService } from "./tablet-service.ts";

interface Snapshot {
  readonly tablet: GroupId;
  readonly range: KeyRange;
  readonly at: Timestamp;
}

export interface ForkRequest extends Snapshot {
  readonly type: "fork";
  /** Of the settlement. */
  readonly index: number;
  readonly child: GroupId;
  readonly configuration: Configuration;
  readonly cuts: readonly KeyRange[];
}

type Request = ({ readonly type: "settle" } & Snapshot) | ForkRequest | { readonly type: "usage" };

export type Settlement =
  /** `index`: the leader's applied index. */
  | { readonly type: "settled"; readonly index: number; readonly voters: readonly NodeId[] }
  /** `later`: the node does not lead the tablet, its range has changed, or a transaction is still undecided. */
  | { readonly type: "too-old" | "later" };

interface Responses {
  readonly settle: Settlement;
  readonly fork: "forked" | "too-old" | "later";
  /** For each replica of a branch's tablet, the bytes that no other branch uses. */
  readonly usage: ReadonlyMap<GroupId, number>;
}

const snapshot = { tablet: c.groupId, range: keyRange, at: c.timestamp };
export const forkCalls: CallFamily<Request, Responses> = defineCalls<Request, Responses>(
  CallService.forks,
  c.union<Request>({
    settle: snapshot,
    fork: { ...snapshot, index: c.varint, child: c.groupId, configuration: sizedConfiguration, cuts: c.list(keyRange) },
    usage: {},
  }),
  {
    settle: c.union<Settlement>({ settled: { index: c.varint, voters: c.list(c.nodeId) }, "too-old": {}, later: {} }),
    fork: c.oneOf(["forked", "too-old", "later"]),
    usage: c.mapOf(c.list(c.pair(c.groupId, c.varint))),
  },
);

/** How long a node waits for undecided transactions, or for its replica to catch up. */
export const FORK_STEP_MS = 2_000;
/** The first may have begun before the replica had caught up. */
const CHECKPOINTS_MAX = 3;

export interface ForkServerOptions {
  readonly incarnation: number;
  readonly engine: TabletEngine;
  readonly replicas: TabletReplicas<TabletService>;
}

export function serveForks(calls: NodeCalls, options: ForkServerOptions): void {
  forkCalls.handle(calls, {
    settle: (request) => settle(options.replicas.get(request.tablet), request),
    fork: (request) => fork(options, request),
    usage: () => {
      const saved = options.engine.readable?.segments.exclusiveBytes();
      const forked = [...options.replicas.open].filter(({ tablet }) => branchOf(tablet) !== MAIN_BRANCH);
      return new Map(forked.map(({ tablet, store }) => [tablet, store.memtableBytes + (saved?.get(tablet) ?? 0)]));
    },
  });
}

/** fork/settled-first */
async function settle(service: TabletService | undefined, { range, at }: Snapshot): Promise<Settlement> {
  if (service === undefined) return { type: "later" };
  const { server, replica } = service;
  const request = { type: "compute", at, range, limit: 1, program: EMPTY_BYTES, transaction: undefined } as const;
  const response = await new Promise<TabletResponse>((resolve) => server.handle(request, FORK_STEP_MS, resolve));
  if (response.type !== "done") return { type: response.type === "no" ? "too-old" : "later" };
  const voters = replica.group.members.filter(({ role }) => role === "voter").map(({ id }) => id);
  return { type: "settled", index: replica.group.applied, voters };
}

async function fork({ incarnation, replicas }: ForkServerOptions, request: ForkRequest): Promise<Responses["fork"]> {
  const { tablet, range, at, index, child, configuration, cuts } = request;
  const replica = replicas.get(tablet)?.replica;
  if (replica === undefined) return "later";
  const { group, store, machine } = replica;
  // group-host/bootstrap-once
  if (configuration.members.find(({ id }) => id === group.nodeId)?.incarnation !== incarnation) return "later";
  // fork/caught-up
  if (!(await catchesUp(group))) return "later";
  const { applied } = group;
  for (let count = 0; group.status().checkpoint < applied; count++) {
    if (count === CHECKPOINTS_MAX || !replicas.isServing(replica)) return "later";
    await group.checkpoint();
  }
  if (!replicas.isServing(replica) || !containsRange(store.range, range)) return "later";
  // fork/same-past
  if (at < store.horizon) return "too-old";
  if (machine.pastChangedAt(group.applied) > index) return "later";
  const meta = encodeBootstrapMeta(configuration);
  return (await replicas.addForked(child, () => store.fork({ tablet: child, range, at, cuts, meta })))
    ? "forked"
    : "later";
}

const catchesUp = (group: TabletGroup): Promise<boolean> =>
  new Promise((resolve) => {
    group.whenReadable("linearizable", (error) => resolve(error === undefined), { timeoutMs: FORK_STEP_MS });
  });
