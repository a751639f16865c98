/**
 * The process number of a gateway, which is part of the ids of its transactions (`txn/transaction-id.ts`). It starts
 * with the node's id, so that any node knows where to reach the gateway. The rest is a new random number for each
 * process, so that other nodes detect when the gateway's process has restarted.
 */
import { assert } from "../../base/assert.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { Random } from "../../ports/random.ts";

/** 40 bits: 16 for the node, 24 for the process. */
const PROCESSES = 2 ** 24;
const NODES = 2 ** 16;

export function newProcess(node: NodeId, random: Random): number {
  assert(node < NODES, "a node id within 16 bits", { node });
  return node * PROCESSES + random.below(PROCESSES);
}

/** False for a number that no gateway has, which only a corrupt or forged message can contain. */
export const isProcess = (process: number): boolean => process >= PROCESSES;

export const nodeOfProcess = (process: number): NodeId => nodeId(Math.floor(process / PROCESSES));
