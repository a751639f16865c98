/** The events that `althing node --json` prints on stdout for its supervisor, one JSON object per line. */
import * as v from "valibot";
import { type DevAction, devActions } from "../../api/dev-actions.ts";
import { parseJson } from "../json.ts";

/** The actions that the console can request for a node. */
export type NodeAction = DevAction;

export type NodeEvent =
  /** The node listens and serves. Each address is `host:port` with the actual port. */
  | {
      readonly event: "ready";
      readonly id: number;
      readonly pid: number;
      readonly address: string;
      readonly peerAddress: string;
    }
  /** The node's view of the leader changed; `leader` 0: none is known. */
  | { readonly event: "leader-changed"; readonly leader: number; readonly term: number }
  | { readonly event: "draining" }
  /** The console requested an action on a node. */
  | { readonly event: "action-requested"; readonly action: NodeAction; readonly node: number }
  /** The node is about to exit with an error. */
  | { readonly event: "failed"; readonly message: string; readonly code?: string; readonly next?: string };

const count = v.pipe(v.number(), v.integer(), v.minValue(0));

const schema: v.GenericSchema<unknown, NodeEvent> = v.variant("event", [
  v.object({ event: v.literal("ready"), id: count, pid: count, address: v.string(), peerAddress: v.string() }),
  v.object({ event: v.literal("leader-changed"), leader: count, term: count }),
  v.object({ event: v.literal("draining") }),
  v.object({ event: v.literal("action-requested"), action: v.picklist(devActions), node: count }),
  v.object({
    event: v.literal("failed"),
    message: v.string(),
    code: v.exactOptional(v.string()),
    next: v.exactOptional(v.string()),
  }),
]);

/** Undefined for any other line: unexpected output must not end the supervisor. */
export function parseNodeEvent(line: string): NodeEvent | undefined {
  const parsed = v.safeParse(schema, parseJson(line));
  return parsed.success ? parsed.output : undefined;
}
