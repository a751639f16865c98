/** Describes the user's commands for the event log. */
import type { Order } from "../../src/sim/steered-run.ts";

/** Returns undefined for a client request, which each system describes itself. */
export function orderText(order: Order, done: boolean): string | undefined {
  if (!done) return order.type === "lose" ? "The message was already delivered." : undefined;
  switch (order.type) {
    case "stop":
      return `You crashed node ${order.node}. Its unsynced writes are lost.`;
    case "start":
      return `You restarted node ${order.node}. It recovers from its disk.`;
    case "pause":
      return `You paused node ${order.node}. Its process is frozen while time continues.`;
    case "resume":
      return `You resumed node ${order.node}.`;
    case "cut":
      return `You cut the link between node ${order.a} and node ${order.b}.`;
    case "heal":
      return `You restored the link between node ${order.a} and node ${order.b}.`;
    case "isolate":
      return `You isolated node ${order.node} from all other nodes.`;
    case "rejoin":
      return `You reconnected node ${order.node}.`;
    case "hold":
      return `You delayed the messages between node ${order.a} and node ${order.b}.`;
    case "lose":
      return "You dropped a message.";
    case "ask":
      return undefined;
  }
}
