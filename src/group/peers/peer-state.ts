/** What `peers.ts` keeps about each other node. */
import type { NodeId } from "../../base/ids.ts";
import type { Timer } from "../../ports/clock.ts";
import type { PeerLink } from "./peer-link.ts";
import { PeerReferences } from "./peer-references.ts";
import { Tunnel } from "./relay.ts";

export interface Peer {
  readonly id: NodeId;
  address: string;
  readonly references: PeerReferences;
  /** Boot id of the newest process seen (peers/newest-process-only); 0: none yet. */
  bootId: number;
  /** Of the newest process. Infinity: none has connected yet. */
  leaseMs: number;
  dialled: PeerLink | undefined;
  accepted: PeerLink | undefined;
  /** The address at which the peer last responded. */
  reachedAt: string | undefined;
  dialling: boolean;
  retry: Timer | undefined;
  /** Consecutive failed dials. */
  failures: number;
  /** True if the next address to try is the operator-configured one. */
  usesConfiguredAddress: boolean;
}

export function newPeer(id: NodeId): Peer {
  return {
    id,
    address: "",
    references: new PeerReferences(),
    bootId: 0,
    leaseMs: Number.POSITIVE_INFINITY,
    dialled: undefined,
    accepted: undefined,
    reachedAt: undefined,
    dialling: false,
    retry: undefined,
    failures: 0,
    usesConfiguredAddress: false,
  };
}

/** True if there is a connection, and it is not relayed. */
export const isDirect = (link: PeerLink | undefined): boolean =>
  link !== undefined && !(link.connection instanceof Tunnel);
