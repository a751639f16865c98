/** Fault injection from the console. It is available only in `althing dev`. */
import type { DevAction } from "../../api/dev-actions.ts";
import type { Network } from "../../ports/network.ts";

/** A node's link to the `althing dev` supervisor. */
export interface DevControl {
  /** The state of each node's process, by id. */
  readonly states: Readonly<Record<string, string>>;
  request(action: DevAction, node: number): void;
  /** Wraps the network so that the supervisor can partition it. */
  around(network: Network): Network;
}
