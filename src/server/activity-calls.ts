/** Carries the requests of SQL's activity views between nodes (`sql/execution/cluster-activity.ts`). */
import * as c from "../base/codec.ts";
import type { NodeId } from "../base/ids.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";
import { type BranchId, MAIN_BRANCH } from "../keyspace/tablet-descriptor.ts";
import type { ActivityRequest, QueryPeers } from "../sql/contract/activity.ts";
import { isSessionOf } from "../sql/session/session-id.ts";

/** `branch` is absent for `main`. No branch exists before every node understands the field. */
type Request = ActivityRequest & { readonly branch?: BranchId };

/** activity/partial-results. A call to a disconnected node fails immediately, so this is for a suspended one. */
const TIMEOUT_MS = 2_000;
const activityCall = defineCall(CallService.sqlActivity, c.json<Request>(), c.json<readonly unknown[]>());

export interface ActivityCallOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
  /** The reports of this node. */
  readonly report: (request: ActivityRequest, branch: BranchId) => Promise<readonly unknown[]>;
}

/** Returns the peers of each branch. */
export function activityCalls({ self, calls, nodes, report }: ActivityCallOptions): (branch: BranchId) => QueryPeers {
  activityCall.handle(calls, (request) => report(request, request.branch ?? MAIN_BRANCH));
  return (branch) => async (request, signal) => {
    const { processId } = request;
    const asked = nodes().filter((node) => node !== self && (processId === undefined || isSessionOf(processId, node)));
    const sent = branch === MAIN_BRANCH ? request : { ...request, branch };
    const results = await activityCall.each(calls, asked, sent, { timeoutMs: TIMEOUT_MS, signal });
    return results.map(({ node, response }) => ({ node, reports: response }));
  };
}
