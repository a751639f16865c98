/** Performs the node actions that the console requests. */
import type { DevCluster } from "./cluster.ts";
import type { NodeAction } from "./node-events.ts";

/** Fails with a CliFailure if there is no such node, or if it is in another state by now. */
export async function actOnNode(cluster: DevCluster, action: NodeAction, id: number): Promise<void> {
  switch (action) {
    case "kill":
      await cluster.kill(id);
      return;
    case "start":
      await cluster.startNode(id);
      return;
    case "restart":
      await cluster.kill(id);
      await cluster.startNode(id);
      return;
    case "pause":
    case "resume":
      cluster.pause(id, action === "pause");
      return;
    case "cut":
    case "join":
      cluster.cut(id, action === "cut");
      return;
  }
}
