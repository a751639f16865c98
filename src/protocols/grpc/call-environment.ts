/** The state that all calls of one gRPC server share: limits, budgets, open streams and arriving calls. */

import type { ByteBudget } from "../../base/byte-budget.ts";
import type { Account } from "../../base/ledger.ts";
import type { BackgroundLane } from "../../ports/background-lane.ts";
import type { Observer } from "../../ports/observer.ts";
import type { ClientBudget } from "../client-budget.ts";
import type { ConnectionSecurity } from "../connection-security.ts";
import type { Traffic } from "../request-metrics.ts";
import type { CallCounts } from "./call-counts.ts";
import { type GrpcStatus, overBudget } from "./status.ts";
import type { StatusMapper } from "./status-mapping.ts";

/** A call whose request has not arrived completely. It has a timeout. */
export interface ArrivingCall {
  /** The tick at which the call began (`CallEnvironment.tick`). */
  readonly sinceTick: number;
  /** Ends the call: its request did not arrive in time. */
  expire(): void;
}

/** An open streaming call. A closing server ends it. */
export interface OpenStream {
  readonly needsLeader: boolean;
  /** See `StreamHandler`. */
  readonly leaderless: GrpcStatus | undefined;
  end(status: GrpcStatus): void;
  /** Ends the call and cancels its handler, for a reason that the handler does not know. */
  abandon(status: GrpcStatus): void;
}

export interface CallEnvironment {
  readonly messageBytesMax: number;
  readonly observer: Observer;
  /** Applied to the status of each failed call. */
  readonly mapStatus: StatusMapper;
  /** Records the latency and errors that clients observe. */
  readonly traffic: Traffic | undefined;
  readonly calls: CallCounts | undefined;
  /** grpc/decompress-in-turn. Not the lane of the node, whose reads would wait for anonymous clients. */
  readonly decompression: BackgroundLane;
  readonly arriving: Set<ArrivingCall>;
  readonly budget: ClientBudget;
  readonly openStreams: Set<OpenStream>;
  /**
   * A coarse clock for the timeout of arriving calls: it costs nothing to read, and a call needs no timer of its own.
   */
  tick: number;
}

/** The state that all calls of one connection share. */
export interface ConnectionEnvironment {
  readonly server: CallEnvironment;
  readonly security: ConnectionSecurity;
  /** grpc/one-account. */
  readonly account: Account;
  /** For incomplete messages. */
  readonly budget: ByteBudget;
  /** For responses that the client has not read. Over the limit, its further calls are rejected. */
  readonly unreadResponses: ByteBudget;
}

/** Whether a response may be built now. A client that has read all its responses always gets small ones. */
export function hasSpace({ unreadResponses }: ConnectionEnvironment, response: "small" | "large"): boolean {
  return !unreadResponses.isExhausted || (unreadResponses.used === 0 && response === "small");
}

/** The status of a call that is rejected because its connection, or its account, holds too much. */
export function rejectionOf({ server, account }: ConnectionEnvironment, name: "pending" | "unread"): GrpcStatus {
  return overBudget(server.budget[name].explain(account));
}
