/** The calls with which an acceptor authenticates its clients (acceptor-access/asks-members). */
import { AlthingError } from "../base/errors.ts";
import { EtcdError } from "../coordination/etcd-error.ts";
import { decodeLeaderReply, encodeLeaderCall } from "../coordination/leader-call.ts";
import type { GroupHandle } from "../group/handle.ts";
import type { Peers } from "../group/peers/peers.ts";

/** `althing status` waits for each member only for a short time. */
const TIMEOUT_MS = 500;

/** Asks the leader, and otherwise the other connected members with state. Undefined: none has responded. */
export async function verifyClaim(
  group: Pick<GroupHandle<unknown, never, unknown>, "members" | "leader" | "call">,
  peers: Pick<Peers, "isConnected">,
  claim: Uint8Array,
): Promise<boolean | undefined> {
  const { leader } = group;
  const members = group.members.filter(({ id, acceptor }) => acceptor !== true && peers.isConnected(id));
  for (const { id } of members.sort((a, b) => Number(b.id === leader) - Number(a.id === leader))) {
    try {
      const reply = await group.call(id, encodeLeaderCall({ type: "vouch", claim }), { timeoutMs: TIMEOUT_MS });
      return decodeLeaderReply(reply) === 1;
    } catch (error) {
      if (!(error instanceof AlthingError || error instanceof EtcdError)) throw error;
    }
  }
  return undefined;
}
