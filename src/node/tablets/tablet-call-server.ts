/**
 * Serves other nodes' calls about the tablets of this node: the server side of `tablet-call-client.ts`.
 * Owns    which calls only the leader serves.
 * Source  the calls of `tablet-call-wire.ts`.
 */
import { equalBytes } from "../../base/bytes.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import { CallService, type NodeCalls } from "../../group/peers/node-calls.ts";
import { encodeResult } from "../../txn/tablet/tablet-command-codec.ts";
import {
  BUSY_TABLETS_CALL,
  decodeTabletCall,
  leaderInfo,
  mergeReport,
  NOT_SERVED,
  SERVED,
  settled,
  summaries,
  type TabletCall,
  tabletIds,
} from "./tablet-call-wire.ts";
import type { TabletService } from "./tablet-service.ts";

export interface TabletCallServerOptions {
  readonly nodeId: NodeId;
  readonly replicaOf: (tablet: GroupId) => TabletService | undefined;
  readonly all: () => readonly TabletService[];
}

export function serveTabletCalls(calls: NodeCalls, { nodeId, replicaOf, all }: TabletCallServerOptions): void {
  calls.handle(CallService.tabletCalls, async (bytes) => {
    if (equalBytes(bytes, BUSY_TABLETS_CALL)) {
      const busy = all().filter(({ leader, server }) => leader === nodeId && server.hasTransactions);
      return tabletIds.encode(busy.map(({ replica }) => replica.tablet));
    }
    const call = decodeTabletCall(bytes);
    const service = replicaOf(call.tablet);
    const body = service === undefined ? undefined : await bodyOf(call, service, nodeId);
    if (body === undefined) return Uint8Array.of(NOT_SERVED);
    const response = new Uint8Array(1 + body.length);
    response[0] = SERVED;
    response.set(body, 1);
    return response;
  });
}

/** Returns the response, or undefined if the caller has to try another replica. */
async function bodyOf(call: TabletCall, service: TabletService, self: NodeId): Promise<Uint8Array | undefined> {
  const { replica, server } = service;
  const { machine } = replica;
  if (call.type === "content") {
    const report = machine.query(call);
    return report.type === "content" ? report.bytes : undefined;
  }
  if (call.type === "admit") return Uint8Array.of(service.admitLeadership(call.work) ? 1 : 0);
  if (call.type === "may-lead") return Uint8Array.of(service.mayLead && !replica.group.isSpared ? 1 : 0);
  // A closed group still names its last leader while the store is being destroyed.
  if (service.leader !== self || !replica.store.isReady) return undefined;
  switch (call.type) {
    case "propose": {
      const outcome = await server.propose(call.command);
      return outcome.type === "committed" ? encodeResult(outcome.result) : undefined;
    }
    case "merge": {
      const report = machine.query({ type: "merge" });
      return report.type === "merge" ? mergeReport.encode(report) : undefined;
    }
    case "info":
      if (!replica.group.isReadyLeader) return undefined; // tablet-control/split-complete
      return leaderInfo.encode(service.leaderInfo(self));
    case "proved-info": {
      const { group } = replica;
      const error = await new Promise((resolve) => group.whenReadable("linearizable", resolve));
      // A follower can read too, so the replica must still lead.
      return error === undefined && group.isReadyLeader ? leaderInfo.encode(service.leaderInfo(self)) : undefined;
    }
    case "close-locks":
      return Uint8Array.of(service.closeLocksIfFree() ? 1 : 0);
    case "middle":
      return await service.middleKey();
    case "transactions":
      return summaries.encode(server.transactions(call.limit));
    case "settle":
      return settled.encode(await server.settle(call.transaction, call.anchor, call.keys));
  }
}
