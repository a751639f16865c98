/** The nodes' master keys, for `althing encryption` and `althing status`. */
import * as v from "valibot";
import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import type { EncryptionStatus } from "../../node/master-key-rotation.ts";
import type { QueryOptions } from "./query-members.ts";

export const encryptionResponse: v.GenericSchema<unknown, EncryptionStatus> = v.looseObject({
  masterKey: v.nullable(v.string()),
  rotatedMs: v.nullable(v.number()),
  dataKeys: v.number(),
  nodes: v.array(v.looseObject({ node: v.number(), keys: v.array(v.string()), error: v.nullable(v.string()) })),
});

/** Names the nodes that lack the cluster's master key, as a new member may. Empty if that is unknown now. */
export async function masterKeyAdvice(endpoint: string, options: QueryOptions): Promise<readonly Advice[]> {
  try {
    const client = new ApiClient([endpoint], options);
    const { masterKey, nodes } = await client.get("encryption", encryptionResponse);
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
