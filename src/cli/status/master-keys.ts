/** The nodes' master keys, for `althing status`. */
import { clusterRoutes } from "../../api/cluster.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { QueryOptions } from "./query-members.ts";

/** Names the nodes that lack the cluster's master key, as a new member may. Empty if that is unknown now. */
export async function masterKeyAdvice(endpoint: string, options: QueryOptions): Promise<readonly Advice[]> {
  try {
    const client = new ApiClient([endpoint], options);
    const { masterKey, nodes } = await client.call(clusterRoutes.encryption);
    const lacking = nodes.filter(
      ({ keys, error }) => masterKey !== null && error === null && !keys.includes(masterKey),
    );
    return lacking.map(({ node }) => ({
      problem: `node ${node} lacks the master key ${masterKey}, so it cannot read or write encrypted objects`,
      next:
        lacking.length < nodes.length
          ? "give it the same --master-key-file as the other nodes"
          : "give it a --master-key-file that contains this key; after a restore, it may be in an archived file",
    }));
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return [];
  }
}
