/** Helpers for runs of `keyspace-scenario.ts` that have branches. */
import { assert } from "../../../src/base/assert.ts";
import type { Database } from "../../../src/database/database.ts";
import { branchOf } from "../../../src/keyspace/branch-ids.ts";
import { MAIN_BRANCH } from "../../../src/keyspace/tablet-descriptor.ts";
import { type Branches, MAIN_NAME } from "../../../src/node/branches/branch.ts";
import type { AlthingNode } from "../../../src/node/node.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";

export type Client = SimClient<KeyspaceNode>;

export interface BranchNode extends KeyspaceNode {
  readonly branches: Branches;
  /** The database of a branch, or of main. */
  open(name: string): Promise<Database>;
}

export function branchesOf({ branches }: AlthingNode): Branches {
  assert(branches !== undefined, "a node with branches");
  return branches;
}

/** Runs `work` on a node. It must succeed. */
export async function at<T>(client: Client, node: number, work: (node: BranchNode) => Promise<T>): Promise<T> {
  const run = (running: KeyspaceNode): Promise<T> => {
    const branches = branchesOf(running.node);
    const open = async (name: string): Promise<Database> =>
      branches.keyspaceOf(name === MAIN_NAME ? MAIN_BRANCH : (await branches.find(name)).id).database;
    return work({ ...running, branches, open });
  };
  const call = await client.call(node, run, { timeoutMs: 60_000 });
  if (call.type === "error") throw call.error;
  assert(call.type === "response", "the node responds", call);
  client.progress();
  return call.value;
}

/** The application's rows. */
export const rowsOf = async (database: Database): Promise<Record<string, unknown>> =>
  Object.fromEntries(await Array.fromAsync(database.scan<string>({ prefix: "" })));

/** What a node still has of branches: replicas, heads, directory entries, and segments that no head lists. */
export function remainsOf(node: AlthingNode): readonly string[] {
  const { keyspace, coordination } = node;
  const engine = keyspace?.sharedEngine;
  const heads = engine?.tablets() ?? [];
  const tablets = [...heads, ...(keyspace?.replicas ?? [])].filter(({ tablet }) => branchOf(tablet) !== MAIN_BRANCH);
  const entries = ["branch/", "forking/", "next-tablet/", "of-branch/"].flatMap((p) => coordination.directory.list(p));
  const unused = (engine?.segments.count ?? 0) - new Set(heads.flatMap(({ segments }) => segments)).size;
  const segments = unused > 0 ? [`${unused} unused segments`] : [];
  return [...tablets.map(({ tablet }) => `tablet ${tablet}`), ...entries.map(({ name }) => name), ...segments];
}
