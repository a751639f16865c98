/**
 * The constant responses of a tablet's leader, and the response that each result of a log entry stands for.
 * Source  the votes of a participant in two-phase commit: Gray 1978.
 */
import { AssertionError } from "../../base/assert.ts";
import type { TabletResponse } from "../tablet-protocol.ts";
import { STILL_READABLE } from "../txn-limits.ts";
import type { TabletResult } from "./tablet-command.ts";

export const YES: TabletResponse = { type: "yes" };
export const DONE: TabletResponse = { type: "done" };
export const UNKNOWN: TabletResponse = { type: "unknown" };
export const FORBIDDEN: TabletResponse = { type: "no", rejection: { type: "forbidden" } };
export const STOPPED: TabletResponse = { type: "unavailable", why: "this node does not lead the tablet any more" };
export const BEING_WRITTEN: TabletResponse = { type: "unavailable", why: "a transaction is committing the key" };
export const SEALED: TabletResponse = { type: "unavailable", why: "the tablet is being merged into its neighbour" };
export const BUSY: TabletResponse = { type: "unavailable", why: "too many requests wait in this tablet" };
export const SUSPENDED: TabletResponse = { type: "unavailable", why: "the tablet is being split, merged or moved" };
export const TOO_EARLY: TabletResponse = { type: "unavailable", why: STILL_READABLE };
export const YIELDING: TabletResponse = {
  type: "unavailable",
  why: "a commit that was overtaken by reads has priority",
};
const STALE_TERM: TabletResponse = { type: "unavailable", why: "the tablet's leader has changed" };

export function responseFor(result: TabletResult): TabletResponse {
  switch (result.type) {
    case "stale-term":
      return STALE_TERM;
    case "forgotten":
      return UNKNOWN;
    case "rejected":
      return SEALED;
    case "undecided":
    case "collected":
      throw new AssertionError("a result that belongs to another request", result);
    default:
      return result;
  }
}
