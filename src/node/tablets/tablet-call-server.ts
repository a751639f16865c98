/**
 * Serves other nodes' calls about the tablets of this node: the server side of `tablet-call-client.ts`.
 * Owns    which calls only the leader serves.
 * Source  the calls of `tablet-call-wire.ts`.
 */
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import type { TabletLeaderInfo } from "./keyspace-admin.ts";
import { type TabletCall, tabletCalls } from "./tablet-call-wire.ts";
import type { TabletService } from "./tablet-service.ts";

export interface TabletCallServerOptions {
  readonly nodeId: NodeId;
  readonly replicaOf: (tablet: GroupId) => TabletService | undefined;
  readonly all: () => readonly TabletService[];
}

export function serveTabletCalls(calls: NodeCalls, { nodeId, replicaOf, all }: TabletCallServerOptions): void {
  const leading = ({ tablet }: TabletCall): TabletService | undefined => {
    const service = replicaOf(tablet);
    // A closed group still names its last leader while the store is being destroyed.
    return service?.leader === nodeId && service.replica.store.isReady ? service : undefined;
  };
  // tablet-control/split-complete
  const infoOf = (service: TabletService | undefined): TabletLeaderInfo | undefined =>
    service?.replica.group.isReadyLeader === true ? service.leaderInfo(nodeId) : undefined;
  tabletCalls.handle(calls, {
    busy: () =>
      all()
        .filter(({ leader, server }) => leader === nodeId && server.hasTransactions)
        .map(({ replica }) => replica.tablet),
    content: (call) => {
      const report = replicaOf(call.tablet)?.replica.machine.query(call);
      return report?.type === "content" ? report.bytes : undefined;
    },
    admit: ({ tablet, work }) => replicaOf(tablet)?.admitLeadership(work),
    "may-lead": ({ tablet }) => {
      const service = replicaOf(tablet);
      return service && service.mayLead && !service.replica.group.isSpared;
    },
    propose: async (call) => {
      const outcome = await leading(call)?.server.propose(call.command);
      return outcome?.type === "committed" ? outcome.result : undefined;
    },
    merge: (call) => {
      const report = leading(call)?.replica.machine.query({ type: "merge" });
      return report?.type === "merge" ? report : undefined;
    },
    info: (call) => infoOf(leading(call)),
    "proved-info": async (call) => {
      const service = leading(call);
      if (service === undefined) return undefined;
      const error = await new Promise((resolve) => service.replica.group.whenReadable("linearizable", resolve));
      // A follower can read too, so the replica must still lead.
      return error === undefined ? infoOf(service) : undefined;
    },
    "close-locks": (call) => leading(call)?.closeLocksIfFree(),
    middle: (call) => leading(call)?.middleKey(),
    transactions: (call) => leading(call)?.server.transactions(call.limit),
    settle: async (call) => {
      const service = leading(call);
      return service && { decision: await service.server.settle(call.transaction, call.anchor, call.keys) };
    },
  });
}
