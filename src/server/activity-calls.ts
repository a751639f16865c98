/** Carries the requests of SQL's activity views between nodes (`sql/execution/cluster-activity.ts`). */
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { CallService, type NodeCalls } from "../group/peers/node-calls.ts";
import type { ActivityRequest, QueryPeers, PeerResponse } from "../sql/contract/activity.ts";
import { isSessionOf } from "../sql/session/session-id.ts";

/** activity/partial-results. A call to a disconnected node fails immediately, so this is for a suspended one. */
const TIMEOUT_MS = 2_000;

export interface ActivityCallOptions {
  readonly self: NodeId;
  readonly calls: NodeCalls;
  /** The members that store data. */
  readonly nodes: () => readonly NodeId[];
  /** The reports of this node. */
  readonly report: (request: ActivityRequest) => Promise<readonly unknown[]>;
}

export function activityCalls({ self, calls, nodes, report }: ActivityCallOptions): QueryPeers {
  // The casts are safe, because members wrote the messages here.
  calls.handle(CallService.sqlActivity, async (bytes) =>
    utf8(JSON.stringify(await report(JSON.parse(fromUtf8(bytes)) as ActivityRequest))),
  );
  return (request, signal) => {
    const { processId } = request;
    const bytes = utf8(JSON.stringify(request));
    const ask = async (node: NodeId): Promise<PeerResponse> => {
      try {
        const response = await calls.call(node, CallService.sqlActivity, bytes, { timeoutMs: TIMEOUT_MS, signal });
        return { node, reports: JSON.parse(fromUtf8(response)) as readonly unknown[] };
      } catch (error) {
        if (!(error instanceof AlthingError)) throw error;
        return { node, reports: undefined };
      }
    };
    const isAsked = (node: NodeId): boolean =>
      node !== self && (processId === undefined || isSessionOf(processId, node));
    return Promise.all(nodes().filter(isAsked).map(ask));
  };
}
