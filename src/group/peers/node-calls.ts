/**
 * RPCs between nodes that are not tied to a group. They use the groups' connections, or a bulk connection.
 * Owns    dispatch to services; calls of a node to itself; deadlines; the limits on queued bytes.
 * Leaves  connections to `peers.ts`; ids, errors on the wire and broken connections (node-calls/reply-to-same-process)
 *         to `pending-calls.ts`.
 * Source  Birrell & Nelson 1984, section 3: a call is executed at most once, and after a broken connection the caller
 *         learns that its outcome is unknown.
 *
 * node-calls/at-most-once. A request is sent at most once: nothing here retries it. So a handler sees it at most once.
 * node-calls/unreachable-unseen. UNREACHABLE means that no handler has seen the request. The caller may retry, on the
 *     same node or another.
 * node-calls/known-nodes-only. There are no calls or streams to or from a node whose data directory the cluster does
 *     not know.
 * node-calls/paced-replies. Replies do not delay heartbeats. A large reply waits while other large ones are queued for
 *     the same connection. Otherwise the heartbeats behind them would be late, and the connection would be closed,
 *     dropping the frames of all groups.
 */
import { AssertionError } from "../../base/assert.ts";
import { ByteReader } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { type GroupId, groupId, type NodeId } from "../../base/ids.ts";
import { messageWriter } from "../../base/slab.ts";
import { isForeignDirectory, type Member } from "../../consensus/contract/configuration.ts";
import { type Clock, sleep, type Timer } from "../../ports/clock.ts";
import type { CallOptions } from "../handle.ts";
import type { StreamKind } from "../streams/peer-streams.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";
import type { PeerFrame } from "./frames.ts";
import type { PeerLink } from "./peer-link.ts";
import type { Peers, StreamHandler } from "./peers.ts";
import { PendingCalls } from "./pending-calls.ts";

/** The service that a call is for. Never change a number, because nodes of different versions call each other. */
export const CallService = {
  tablets: 1,
  deadlocks: 2,
  tabletCalls: 3,
  blobs: 4,
  jobRuns: 5,
  sessionCancels: 6,
  sqlActivity: 7,
  clock: 8,
  openBranches: 9,
  freshReads: 20,
  terms: 21,
  audit: 30,
  survey: 36,
  masterKeys: 37,
  backups: 40,
  imports: 41,
  versions: 60,
  scrub: 50,
  forks: 70,
} as const;
export type CallService = (typeof CallService)[keyof typeof CallService];

export interface NodeCalls {
  /**
   * Calls a node, which may be this one. Fails with UNREACHABLE (the request was not delivered), OUTCOME_UNKNOWN or
   * TIMEOUT (it may have been), CLOSED, or the error of the handler.
   */
  call(to: NodeId, service: CallService, request: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  /** Sends a one-way message, with no delivery confirmation. */
  notify(to: NodeId, service: CallService, message: Uint8Array): void;
  /** Sets the handler of a service. It gets the messages of `notify` too; its result is then ignored. */
  handle(service: CallService, handler: (request: Uint8Array, from: NodeId) => Promise<Uint8Array>): void;
}

/** The group id on the wire: ids below 1,000 are reserved, and 127 is the largest that fits in one byte. */
export const CALLS_GROUP: GroupId = groupId(127);
/** The size limit of a request or a reply. Callers must split larger payloads. */
export const CALL_BYTES_MAX: number = 32 * 1024 * 1024;
/** Limit on the bytes queued for one node's connection. Above it, new calls are rejected. */
const UNSENT_BYTES_MAX = 64 * 1024 * 1024;
/** node-calls/paced-replies: the share of the queued bytes that may be replies. */
const UNSENT_REPLIES_MAX = 8 * 1024 * 1024;
/** node-calls/paced-replies: smaller replies never wait. */
const LARGE_BYTES = 64 * 1024;
const POLL_MS = 5;
/** The maximum delay in detecting an expired deadline or an abort. */
const EXPIRE_EVERY_MS = 25;
/** The id of a message without a reply. The ids of calls begin at 1. */
const NO_REPLY = 0;

export interface PeerCallsOptions {
  readonly peers: Peers;
  readonly clock: Clock;
  readonly nodeId: NodeId;
  readonly callTimeoutMs: number;
  /**
   * The members of the meta group, with their data directories (node-calls/known-nodes-only). If absent, the members
   * are unknown, so a node whose directory replaced a lost one counts as a foreign node.
   */
  readonly members?: () => readonly Member[];
}

type CallHandler = (request: Uint8Array, from: NodeId) => Promise<Uint8Array>;

export class PeerCalls implements NodeCalls {
  readonly #peers: Peers;
  readonly #clock: Clock;
  readonly #self: NodeId;
  readonly #callTimeoutMs: number;
  readonly #members: () => readonly Member[];
  readonly #pendingCalls: PendingCalls;
  /** Calls on bulk connections. They have their own ids, and fail when those connections close. */
  readonly #bulkCalls: PendingCalls;
  readonly #handlers = new Map<number, CallHandler>();
  /** Bytes of large replies that are sent in this event-loop iteration. */
  readonly #leavingBytes = new Map<NodeId, number>();
  #expiry: { readonly timer: Timer; readonly atMs: number } | undefined;
  #isClosed = false;
  /** The number of broken connections to other nodes. Each may mean that the node has restarted. */
  losses = 0;

  constructor({ peers, clock, nodeId, callTimeoutMs, members = () => [] }: PeerCallsOptions) {
    this.#peers = peers;
    this.#clock = clock;
    this.#self = nodeId;
    this.#callTimeoutMs = callTimeoutMs;
    this.#members = members;
    this.#pendingCalls = new PendingCalls(
      (to, frame) => this.#send(to, frame),
      (id) => peers.bootIdOf(id),
    );
    this.#bulkCalls = new PendingCalls(
      (to, frame) => {
        const link = frame.type === "reply" ? peers.bulk.linksOf(to)?.accepted : peers.bulk.linksOf(to)?.dialled;
        return !this.#isForeign(to) && link?.send(CALLS_GROUP, frame) === true;
      },
      (id) => peers.bulk.linksOf(id)?.accepted,
    );
    peers.bulk.listener = {
      frame: (from, frame) => {
        if (!this.#isForeign(from)) this.#received(from, frame, this.#bulkCalls);
      },
      disconnected: (peer) => this.#bulkCalls.connectionLost(peer),
    };
    peers.register(CALLS_GROUP, {
      frame: (from, frame) => {
        if (!this.#isForeign(from)) this.#received(from, frame);
      },
      connected: () => undefined,
      disconnected: (peer) => {
        this.losses++;
        this.#pendingCalls.connectionLost(peer);
      },
      foreign: () => undefined,
    });
  }

  /** `isBulk`: the request or its reply carries file data, so it uses a bulk connection if there is one. */
  async call(
    to: NodeId,
    service: CallService,
    request: Uint8Array,
    { signal, timeoutMs = this.#callTimeoutMs, isBulk = false }: CallOptions & { readonly isBulk?: boolean } = {},
  ): Promise<Uint8Array> {
    if (this.#isClosed) throw closing("call");
    if (signal?.aborted === true) throw new AlthingError("ABORTED", "Cannot start the call: the operation was aborted");
    if (request.length > CALL_BYTES_MAX) throw tooLarge("call", request.length);
    const bulk = isBulk ? this.#peers.bulk.to(to) : undefined;
    if (this.#bufferedBytes(to, bulk) > UNSENT_BYTES_MAX) {
      throw new AlthingError(
        "GROUP_OVERLOADED",
        `Cannot call node ${to}: too many bytes wait for its connection; the request was not sent`,
      );
    }
    const deadlineMs = this.#clock.monotonicMs() + timeoutMs;
    const calls = bulk === undefined ? this.#pendingCalls : this.#bulkCalls;
    const response = calls.call(to, withService(service, request), { control: false, deadlineMs, signal });
    this.#expireAt(signal === undefined ? deadlineMs : 0);
    return await response;
  }

  notify(to: NodeId, service: CallService, message: Uint8Array): void {
    if (this.#isClosed || message.length > CALL_BYTES_MAX || this.#peers.bufferedBytes(to) > UNSENT_BYTES_MAX) return;
    this.#send(to, { type: "call", id: NO_REPLY, control: false, request: withService(service, message) });
  }

  handle(service: CallService, handler: CallHandler): void {
    this.#handlers.set(service, handler);
  }

  /** Like `Peers.openStream`, for streams not tied to a group. Uses a bulk connection if there is one. */
  openStream(to: NodeId, kind: StreamKind, header: Uint8Array): StreamWriter | undefined {
    if (this.#isClosed || this.#isForeign(to)) return undefined;
    const bulk = this.#peers.bulk.to(to);
    if (bulk !== undefined) return bulk.streams?.open(CALLS_GROUP, kind, header);
    return this.#peers.openStream(to, CALLS_GROUP, kind, header);
  }

  /** The handler must copy what it retains of a stream's header and bytes (bulk/borrowed-frames). */
  onStream(kind: StreamKind, handler: StreamHandler): void {
    this.#peers.onStream(CALLS_GROUP, kind, (from, reader) => {
      if (this.#isClosed || this.#isForeign(from)) reader.abort("this node does not accept streams now");
      else handler(from, reader);
    });
  }

  /** Fails all pending calls and accepts no new ones. Other nodes get an error while connections remain. */
  close(): void {
    this.#isClosed = true;
    this.#expiry?.timer.cancel();
    this.#expiry = undefined;
    this.#pendingCalls.close();
    this.#bulkCalls.close();
  }

  /** Returns true if the frame was sent. */
  #send(to: NodeId, frame: PeerFrame): boolean {
    if (to === this.#self) {
      queueMicrotask(() => this.#received(to, frame));
      return true;
    }
    return !this.#isForeign(to) && this.#peers.send(to, CALLS_GROUP, frame);
  }

  #received(from: NodeId, frame: PeerFrame, calls = this.#pendingCalls): void {
    if (frame.type === "reply") return calls.onReply(frame);
    if (frame.type !== "call") return;
    const bulk = calls === this.#bulkCalls ? this.#peers.bulk.linksOf(from)?.accepted : undefined;
    const work = this.#execute(from, frame.request.slice(), bulk);
    if (frame.id !== NO_REPLY) return calls.reply(from, frame.id, work);
    work.catch((error: unknown) => {
      if (error instanceof AssertionError) throw error; // a bug in this node's code stops this node
    });
  }

  async #execute(from: NodeId, payload: Uint8Array, bulk: PeerLink | undefined): Promise<Uint8Array> {
    if (this.#isClosed) throw closing("reply");
    const input = new ByteReader(payload);
    const service = input.varint();
    const handler = this.#handlers.get(service);
    if (handler === undefined) {
      throw new AlthingError(
        "UNREACHABLE",
        `Cannot handle the call: node ${this.#self} has no handler for service ${service}`,
      );
    }
    const response = await handler(input.raw(input.remaining), from);
    if (response.length > CALL_BYTES_MAX) throw tooLarge("reply", response.length);
    if (response.length > LARGE_BYTES) await this.#waitToReply(from, response.length, bulk);
    return response;
  }

  /** node-calls/paced-replies. */
  async #waitToReply(to: NodeId, bytes: number, bulk: PeerLink | undefined): Promise<void> {
    const leaving = (): number => this.#leavingBytes.get(to) ?? 0;
    while (!this.#isClosed && this.#bufferedBytes(to, bulk) + leaving() > UNSENT_REPLIES_MAX) {
      await sleep(this.#clock, POLL_MS);
    }
    this.#leavingBytes.set(to, leaving() + bytes);
    // By then the reply is in the connection's queue.
    this.#clock.afterIteration(() => void this.#leavingBytes.set(to, leaving() - bytes));
  }

  /** Bytes queued on the bulk connection, or on the regular one if there is none. Zero for a closed connection. */
  #bufferedBytes(to: NodeId, bulk: PeerLink | undefined): number {
    if (bulk === undefined) return this.#peers.bufferedBytes(to);
    const links = this.#peers.bulk.linksOf(to);
    return bulk === links?.dialled || bulk === links?.accepted ? (bulk.frames?.bufferedBytes ?? 0) : 0;
  }

  /** node-calls/known-nodes-only. */
  #isForeign(id: NodeId): boolean {
    const directory = this.#peers.incarnationOf(id) ?? 0;
    return isForeignDirectory({ members: this.#members(), outgoing: [] }, id, directory);
  }

  #expireAt(dueMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const atMs = Math.max(dueMs, nowMs + EXPIRE_EVERY_MS);
    if (this.#isClosed || atMs === Number.POSITIVE_INFINITY) return;
    if (this.#expiry !== undefined && this.#expiry.atMs <= atMs) return;
    this.#expiry?.timer.cancel();
    const timer = this.#clock.timer(atMs - nowMs, () => {
      this.#expiry = undefined;
      const expiredMs = this.#clock.monotonicMs();
      this.#expireAt(Math.min(this.#pendingCalls.expire(expiredMs), this.#bulkCalls.expire(expiredMs)));
    });
    this.#expiry = { timer, atMs };
  }
}

function withService(service: CallService, request: Uint8Array): Uint8Array {
  return messageWriter(request.length + 8)
    .varint(service)
    .raw(request)
    .finish();
}

function closing(what: string): AlthingError {
  return new AlthingError("CLOSED", `Cannot ${what}: the node is shutting down`);
}

function tooLarge(what: string, bytes: number): AlthingError {
  return new AlthingError(
    "REQUEST_TOO_LARGE",
    `Cannot ${what}: it has ${bytes} bytes, and the limit is ${CALL_BYTES_MAX}`,
  );
}
