/** The address of another node, and the data directory that is expected there. */
import type { NodeId } from "../../base/ids.ts";

export interface PeerAddress {
  readonly id: NodeId;
  readonly address: string;
  /** 0: the id is not bound to a data directory yet, so any directory is accepted. */
  readonly incarnation: number;
}
