/** The call that makes a node check its replica of a tablet. `scrub/replica-checker.ts` serves it. */
import * as c from "../../base/codec.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { CallService } from "../../group/peers/node-calls.ts";
import { defineCall, type TypedCall } from "../../group/peers/typed-call.ts";
import type { CopyState } from "./tablet-replicas.ts";

/** `pending`: the replica has not reached the position. `running`: it is computing. `unknown`: it has no result. */
export type CheckResult =
  | { readonly type: "pending" | "running" | "unknown" }
  | { readonly type: "digest"; readonly digest: string }
  | { readonly type: "corrupt" };

/**
 * `start` makes the tablet's leader log the command, and does nothing on a follower. `verify` is no part of a scrub: it
 * reads the replica once for each `check`, and is repeated until that has ended (replicas/other-verified).
 */
export interface CheckRequest {
  readonly type: "announce" | "start" | "poll" | "rebuild" | "verify";
  readonly tablet: GroupId;
  readonly check: number;
}

/** The tablet at the position of the check. */
export interface CheckedTablet {
  readonly voters: readonly NodeId[];
  /** The end of its range, in hexadecimal. null: it is the last tablet. */
  readonly end: string | null;
}

export interface CheckResponse {
  readonly result: CheckResult;
  readonly checked?: CheckedTablet;
  /** For `verify`. Absent: the node has no such replica, or its release lacks that request. */
  readonly copy?: CopyState;
}

export const scrubCall: TypedCall<CheckRequest, CheckResponse> = defineCall(
  CallService.scrub,
  c.json<CheckRequest>(),
  c.json<CheckResponse>(),
);
