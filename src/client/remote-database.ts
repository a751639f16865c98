/** Opens the transaction service of a remote cluster. */
import { AlthingError } from "../base/errors.ts";
import { type RemoteOptions, RemoteTransactions } from "../database/remote/remote-transactions.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import { clock } from "./clock.ts";
import type { Credentials } from "./credentials.ts";
import { HttpLink, isRejection } from "./http-link.ts";

/**
 * Fails with UNREACHABLE, as in `isRejection`, or with REQUEST_INVALID if another kind of server responds. With
 * `limits`, it contacts no node yet.
 */
export async function openRemoteTransactions(
  urls: readonly string[],
  credentials?: Credentials,
  limits?: RemoteOptions["limits"],
): Promise<RemoteTransactions> {
  const link = new HttpLink({ urls, clock: new NodeClock(), credentials });
  return new RemoteTransactions({
    link,
    ...(limits === undefined ? await firstResponse(link) : { limits }),
    clock,
    background: new NodeClock(),
    random: new NodeRandom(),
  });
}

/** Returns the first node that responds, and its limits. */
async function firstResponse(link: HttpLink): Promise<Pick<RemoteOptions, "firstNode" | "limits">> {
  const failures: string[] = [];
  for (let node = 0; node < link.nodes; node++) {
    try {
      return { firstNode: node, limits: await link.limits(node) };
    } catch (error) {
      if (!(error instanceof AlthingError) || error.code === "REQUEST_INVALID" || isRejection(error)) throw error;
      failures.push(`${String(error.details["endpoint"])}: ${String(error.details["why"])}`);
    }
  }
  const next = "`althing dev` starts a cluster on this machine";
  const message = `Cannot connect: no node is reachable (${failures.join("; ")}); ${next}`;
  throw new AlthingError("UNREACHABLE", message, { details: { next } });
}
