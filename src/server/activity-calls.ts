/** Carries the requests of SQL's activity views between nodes (`sql/execution/cluster-activity.ts`). */
import * as c from "../base/codec.ts";
import type { NodeId } from "../base/ids.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import { defineCall } from "../group/peers/typed-call.ts";
import type { ActivityRequest, QueryPeers } from "../sql/contract/activity.ts";
import { isSessionOf } from "../sql/session/session-id.ts";

/** activity/partial-results. A call to a disconnected node fails immediately, so this is for a suspended one. */
const TIMEOUT_MS = 2_000;
const activityCall = defineCall(CallService.sqlActivity, c.json<ActivityRequest>(), c.json<readonly unknown[]>());

export interface ActivityCallOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
  /** The reports of this node. */
  readonly report: (request: ActivityRequest) => Promise<readonly unknown[]>;
}

export function activityCalls({ self, calls, nodes, report }: ActivityCallOptions): QueryPeers {
  activityCall.handle(calls, report);
  return async (request, signal) => {
    const { processId } = request;
    const asked = nodes().filter((node) => node !== self && (processId === undefined || isSessionOf(processId, node)));
    const results = await activityCall.each(calls, asked, request, { timeoutMs: TIMEOUT_MS, signal });
    return results.map(({ node, response }) => ({ node, reports: response }));
  };
}
