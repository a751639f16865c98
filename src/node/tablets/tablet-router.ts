/**
 * Sends each request to the leader of the tablet that holds its key, on whatever node that is, and returns the
 * response.
 * Owns    the encoding of requests between nodes, and what this node knows about the tablets' leaders.
 * Leaves  retries to the callers (`txn/retried-request.ts`), and connections to `group/peers/node-calls.ts`.
 * Source  Birrell & Nelson 1984, section 3 (at most once); leader hints as in Ongaro 2014, section 6.2.
 *
 * tablet-router/safe-failover. A request goes to another replica only if the previous one has certainly done nothing:
 *     it was unreachable, or it responded that it is not the leader. In all other cases the response is `unknown`.
 *
 * Example for tablet-router/safe-failover: node 2 gets a commit and applies it, and the connection breaks before the
 * response arrives. If the commit were sent to node 3 now, it could be applied twice.
 */
import { BytesError } from "../../base/bytes.ts";
import * as c from "../../base/codec.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type GroupId, nodeId, type NodeId } from "../../base/ids.ts";
import type { TermConfirmation } from "../../group/handle.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { defineCall } from "../../group/peers/typed-call.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import type { Clock } from "../../ports/clock.ts";
import type { DeadlockMessage } from "../../txn/deadlock.ts";
import { firstKeyOf } from "../../txn/gateway/first-reads.ts";
import type { LocalLink, LocalTablet } from "../../txn/local/local-tablet.ts";
import type { FreshRead, Routing, TabletLink } from "../../txn/tablet-link.ts";
import type {
  DrawRequest,
  LockingRequest,
  ReadRequest,
  TabletRequest,
  TabletResponse,
} from "../../txn/tablet-protocol.ts";
import { deadlockMessage, tabletRequest, tabletResponse } from "../../txn/tablet-wire.ts";
import type { FreshReadClient } from "./fresh-read-client.ts";
import { isProcess, nodeOfProcess } from "./gateway-process.ts";

/** The part of a tablet's replica on this node that serves requests. */
export interface LocalReplica {
  /** The leader, as far as this replica knows. */
  readonly leader: NodeId | undefined;
  /** This replica's term if it follows `leader`, otherwise 0 (tablet-server/follower-confirms). */
  termUnder(leader: NodeId): number;
  handle(request: TabletRequest, timeoutMs: number, done: Done, confirmation?: TermConfirmation): () => void;
  /** Follower reads. Undefined: nothing was done. */
  handleClosed(request: TabletRequest, timeoutMs: number, done: Done): (() => void) | undefined;
  readonly server: { readonly local: LocalTablet | undefined };
  readNow(request: ReadRequest): TabletResponse | undefined;
  lockNow(request: LockingRequest): TabletResponse | undefined;
  drawNow(request: DrawRequest): TabletResponse | undefined;
}

export interface TabletRouterOptions {
  readonly nodeId: NodeId;
  readonly clock: Clock;
  readonly calls: NodeCalls;
  readonly map: () => TabletMap;
  readonly local: (tablet: GroupId) => LocalReplica | undefined;
  readonly freshReads: Pick<FreshReadClient, "oracleNode" | "read">;
  /** Receives the deadlock messages for gateways of this node. */
  readonly deliver: (process: number, message: DeadlockMessage) => void;
}

type SentRequest = Pick<RoutedRequest, "tablet" | "timeoutMs" | "request"> & { readonly term: number };
type Reply =
  | { readonly type: "served"; readonly response: TabletResponse }
  | { readonly type: "not-leader"; readonly leader: NodeId | undefined };

export const sentRequest: c.Codec<SentRequest> = c.versioned(
  0,
  c.struct<SentRequest>({ tablet: c.groupId, timeoutMs: c.varint, term: c.varint, request: tabletRequest }),
);
const reply = c.union<Reply>({
  served: { response: tabletResponse },
  "not-leader": {
    leader: c.varint.map(
      (id) => id ?? 0,
      (id) => (id === 0 ? undefined : nodeId(id)),
    ),
  },
});
const tabletsCall = defineCall(CallService.tablets, sentRequest, reply);
/** The gateway's process, and the message for it. */
const deadlocksCall = defineCall(CallService.deadlocks, c.pair(c.u53, deadlockMessage), c.nothing);

/** The extra time for a response over the network. */
const NETWORK_MS = 50;
/** Maximum number of replicas that are tried before the caller gets the response that there is no leader. */
const REPLICAS_MAX = 4;
const UNKNOWN: TabletResponse = { type: "unknown" };
const NOT_CREATED: TabletResponse = { type: "unavailable", why: "the keyspace was not created yet" };
const NO_LEADER: TabletResponse = { type: "unavailable", why: "no leader of the tablet can be reached" };
const noop = (): void => undefined;

type Done = (response: TabletResponse) => void;

export class TabletRouter implements TabletLink, LocalLink {
  readonly #options: TabletRouterOptions;
  /** The last known leader of each tablet. */
  readonly #leaders = new Map<GroupId, NodeId>();

  /** `isServing`: this router also handles the requests of other nodes, for the tablets of all branches. */
  constructor(options: TabletRouterOptions, isServing = true) {
    this.#options = options;
    if (!isServing) return;
    const { calls } = options;
    tabletsCall.handle(calls, (sent, from) => this.#handleRemote(sent, from));
    deadlocksCall.handle(calls, ([process, message]) => options.deliver(process, message));
  }

  /** The router for the keys of a branch. */
  withMap(map: () => TabletMap): TabletRouter {
    return new TabletRouter({ ...this.#options, map }, false);
  }

  get routing(): Routing {
    return this.#options.map();
  }

  send(key: Uint8Array, request: TabletRequest, timeoutMs: number, done: Done): () => void {
    const { map, clock } = this.#options;
    const known = map();
    if (!known.isBootstrapped) {
      clock.afterIteration(() => done(NOT_CREATED));
      return noop;
    }
    const { descriptor } = known.at(key);
    const { tablet, replicas } = descriptor;
    const replica = this.#options.local(tablet);
    const cancel = replica?.handleClosed(request, timeoutMs, done);
    if (cancel !== undefined) return cancel;
    const target = this.#leaders.get(tablet) ?? replica?.leader ?? replicas[0];
    if (target === undefined) {
      clock.afterIteration(() => done(NO_LEADER));
      return noop;
    }
    return this.#sendTo({ tablet, replicas, request, timeoutMs, done, attempts: 0, tried: [] }, target);
  }

  readNow(key: Uint8Array, request: ReadRequest): TabletResponse | undefined {
    return this.#localAt(key)?.readNow(request);
  }

  readFresh(requests: readonly ReadRequest[], done: (read: FreshRead | undefined) => void): boolean {
    const { map, local, freshReads } = this.#options;
    const [known, node] = [map(), freshReads.oracleNode];
    if (node === undefined || !known.isBootstrapped) return false;
    const tablets = requests.map((request) => {
      const { tablet } = known.at(firstKeyOf(request)).descriptor;
      return (local(tablet)?.leader ?? this.#leaders.get(tablet)) === node ? tablet : undefined;
    });
    if (tablets.every((tablet) => tablet === undefined)) return false;
    freshReads.read({ requests, tablets, done });
    return true;
  }

  localTablet(key: Uint8Array): LocalTablet | undefined {
    return this.#localAt(key)?.server.local;
  }

  lockNow(key: Uint8Array, request: LockingRequest): TabletResponse | undefined {
    const replica = this.#localAt(key);
    return replica?.leader === this.#options.nodeId ? replica.lockNow(request) : undefined;
  }

  drawNow(request: DrawRequest): TabletResponse | undefined {
    const replica = this.#localAt(request.key);
    return replica?.leader === this.#options.nodeId ? replica.drawNow(request) : undefined;
  }

  #localAt(key: Uint8Array): LocalReplica | undefined {
    const known = this.#options.map();
    return known.isBootstrapped ? this.#options.local(known.at(key).descriptor.tablet) : undefined;
  }

  notify(process: number, message: DeadlockMessage): void {
    const { calls, clock, nodeId: self, deliver } = this.#options;
    if (!isProcess(process)) return;
    const node = nodeOfProcess(process);
    if (node === self) return clock.afterIteration(() => deliver(process, message));
    deadlocksCall.notify(calls, node, [process, message]);
  }

  #sendTo(routed: RoutedRequest, target: NodeId): () => void {
    const { nodeId: self, local, clock } = this.#options;
    if (target !== self) {
      this.#sendRemote(routed, target).catch((error: unknown) => {
        if (!(error instanceof AlthingError) && !(error instanceof BytesError)) throw error;
        routed.done(UNKNOWN); // tablet-router/safe-failover
      });
      return noop; // the timeout on the other node ends it
    }
    const replica = local(routed.tablet);
    if (replica !== undefined && replica.leader === self) {
      this.#leaders.set(routed.tablet, self);
      return replica.handle(routed.request, routed.timeoutMs, routed.done);
    }
    clock.afterIteration(() => this.#tryNext(routed, target, replica?.leader));
    return noop;
  }

  async #sendRemote(routed: RoutedRequest, target: NodeId): Promise<void> {
    const { tablet, request, timeoutMs } = routed;
    const term = this.#options.local(tablet)?.termUnder(target) ?? 0;
    const sent = { tablet, timeoutMs: Math.ceil(timeoutMs), term, request };
    let replied: Reply;
    try {
      replied = await tabletsCall.call(this.#options.calls, target, sent, { timeoutMs: timeoutMs + NETWORK_MS });
    } catch (error) {
      if (!hasCode(error, "UNREACHABLE")) throw error;
      return this.#tryNext(routed, target, undefined);
    }
    if (replied.type === "not-leader") return this.#tryNext(routed, target, replied.leader);
    this.#leaders.set(tablet, target);
    routed.done(replied.response);
  }

  /** tablet-router/safe-failover: `target` has done nothing. */
  #tryNext(routed: RoutedRequest, target: NodeId, hint: NodeId | undefined): void {
    const { tablet, replicas, tried } = routed;
    if (this.#leaders.get(tablet) === target) this.#leaders.delete(tablet);
    tried.push(target);
    const next =
      hint !== undefined && !tried.includes(hint) ? hint : replicas.find((replica) => !tried.includes(replica));
    if (next === undefined || ++routed.attempts >= REPLICAS_MAX) return routed.done(NO_LEADER);
    this.#sendTo(routed, next);
  }

  #handleRemote({ tablet, timeoutMs, term, request }: SentRequest, from: NodeId): Reply | Promise<Reply> {
    const replica = this.#options.local(tablet);
    if (replica?.leader !== this.#options.nodeId) return { type: "not-leader", leader: replica?.leader };
    return new Promise((resolve) => {
      replica.handle(request, timeoutMs, (response) => resolve({ type: "served", response }), { from, term });
    });
  }
}

interface RoutedRequest {
  readonly tablet: GroupId;
  readonly replicas: readonly NodeId[];
  readonly request: TabletRequest;
  readonly timeoutMs: number;
  readonly done: Done;
  readonly tried: NodeId[];
  attempts: number;
}
