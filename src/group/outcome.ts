/**
 * The outcome of a proposal. There are three types, because the caller has to act differently: use the result; retry;
 * or find out what happened. `unknown` is never converted into one of the others.
 */
import type { AlthingError } from "../base/errors.ts";
import type { LogIndex, NodeId } from "../base/ids.ts";

export type Outcome<Result> =
  | { readonly type: "committed"; readonly index: LogIndex; readonly result: Result }
  /** Not executed, and it never will be. */
  | {
      readonly type: "rejected";
      readonly reason: RejectReason;
      readonly leader: NodeId | undefined;
      /** Why there is no leader, if that is known. */
      readonly cause?: AlthingError;
    }
  /** It may or may not be executed, now or later. */
  | {
      readonly type: "unknown";
      readonly reason: UnknownReason;
      /** With "no-majority": the unreachable voters. */
      readonly missing?: readonly NodeId[];
    };

export type RejectReason = "no-leader" | "overloaded" | "too-large" | "disk-full" | "closed";
export type UnknownReason = "timeout" | "aborted" | "session-expired" | "closed" | "result-lost" | "no-majority";

/**
 * - `linearizable`: sees every write that was acknowledged before the read began (ReadIndex; Ongaro 2014, section 6.4);
 * - `lease`: as above, but the leader skips the quorum round trip while its lease holds. Correct only if clocks
 *   drift less than the configured bound; off by default;
 * - `session`: sees the writes of this handle;
 * - `stale`: sees what this node has applied.
 */
export type ReadLevel = "linearizable" | "lease" | "session" | "stale";
