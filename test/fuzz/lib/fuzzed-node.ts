/** A complete node in memory, whose internal errors are reported to the engine. */
import { defaultLimits, defaultTimings } from "../../../src/config/limits.ts";
import type { ObservedEvent } from "../../../src/ports/observer.ts";
import type { ServerOptions } from "../../../src/server/server.ts";
import { SecuredNode } from "../../../src/server/testing/secured-node.ts";
import type { Probe } from "./target.ts";

const MB = 1024 * 1024;
/** SQL's memory is below the engine's limit for an input, and no login is delayed. */
const limits = { ...defaultLimits, sqlMemoryBytesMax: 128 * MB, loginFailuresMax: 1_000_000 };

export async function openNode(probe: Probe, options: Partial<ServerOptions> = {}): Promise<SecuredNode> {
  const observe = (event: ObservedEvent): void => {
    if (event.level === "error") probe.fault(`the node logs ${Object.values(event).map(String).join(" ")}`);
  };
  const node = await SecuredNode.open({ observer: { observe }, ...options }, limits, defaultTimings);
  void node.server.failed.then((reason) => {
    throw reason;
  });
  return node;
}
