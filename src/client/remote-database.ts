/** Transactions of a cluster, for programs that do not run a node. */
import { AlthingError, hasCode } from "../base/errors.ts";
import { RemoteTransactions } from "../database/remote/remote-transactions.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { HttpLink } from "./http-link.ts";
import type { RequestSigner } from "./request-signer.ts";

/** Fails with UNREACHABLE, or with REQUEST_INVALID if another kind of server answers. */
export async function openRemoteTransactions(
  urls: readonly string[],
  signer?: RequestSigner,
): Promise<RemoteTransactions> {
  const link = new HttpLink({ urls, clock: new NodeClock(), signer });
  return new RemoteTransactions({
    link,
    limits: await limitsOf(link),
    clock: new NodeClock({ keepsAlive: true }),
    background: new NodeClock(),
    random: new NodeRandom(),
  });
}

/** The limits of the first node that answers. */
async function limitsOf(link: HttpLink): Promise<TransactionService["limits"]> {
  const failures: string[] = [];
  for (let node = 0; node < link.nodes; node++) {
    try {
      return await link.limits(node);
    } catch (error) {
      if (!hasCode(error, "UNREACHABLE") && !hasCode(error, "OUTCOME_UNKNOWN")) throw error;
      failures.push(error.message.replace(/^Cannot .*? (?=https?:)/, ""));
    }
  }
  const next = "`althing dev` starts a cluster on this machine";
  const message = `Cannot connect: no node answers (${failures.join("; ")}); ${next}`;
  throw new AlthingError("UNREACHABLE", message, { details: { next } });
}
