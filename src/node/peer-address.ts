/**
 * Warns if the member list has another address for this node than the one on which its peer port listens.
 * Leaves  publishing a configured address to `group/members/member-tracker.ts`.
 *
 * The node does not correct the list automatically, because the listed address may be that of a NAT gateway or a proxy.
 */
import { parseNetwork } from "../base/ip-network.ts";
import { splitAddress } from "../base/split-address.ts";
import type { NodeConfig } from "../config/node-config.ts";
import type { Member } from "../consensus/contract/configuration.ts";
import type { Observer } from "../ports/observer.ts";

export function checkPeerAddress(observer: Observer, config: NodeConfig, members: readonly Member[]): void {
  const { id, peerListen, peerAddress } = config;
  const listed = members.find((member) => member.id === id)?.address;
  if (peerAddress !== undefined || listed === undefined || !differs(listed, peerListen)) return;
  const cause = `the peer port listens on ${peerListen}, but the other nodes connect to ${listed}`;
  const next = "restart the node with --peer-advertise and the address at which they can reach it";
  const why = `${cause}; the member list was not changed; ${next}`;
  observer.observe({ type: "peer-address-mismatch", level: "warn", node: id, why });
}

/** False if that is unknown: port 0 is any port, a wildcard is any host, and a name may resolve to any IP address. */
function differs(listed: string, listening: string): boolean {
  const [theirs, own] = [splitAddress(listed), splitAddress(listening)];
  if (theirs === undefined || own === undefined || theirs.port === 0 || own.port === 0) return false;
  if (theirs.port !== own.port) return true;
  if (own.host === "0.0.0.0" || own.host === "[::]") return false;
  return theirs.host !== own.host && isIpAddress(theirs.host) === isIpAddress(own.host);
}

const isIpAddress = (host: string): boolean => host.startsWith("[") || parseNetwork(host) !== undefined;
