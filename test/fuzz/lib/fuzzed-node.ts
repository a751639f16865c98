/** A complete node, whose internal errors are reported to the engine. */
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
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

/** Has a data directory. Closing it also restarts it once: whatever it has accepted, it must be able to read again. */
export async function openDurableNode(probe: Probe, options: Partial<ServerOptions> = {}): Promise<SecuredNode> {
  const dir = await mkdtemp(join(existsSync("/dev/shm") ? "/dev/shm" : tmpdir(), "althing-fuzz-")); // syncs are slow
  const node = await openNode(probe, { ...options, dir });
  const close = node.close.bind(node);
  node.close = async () => {
    try {
      await close();
      await (await openNode(probe, { ...options, dir })).close();
    } finally {
      await rm(dir, { recursive: true });
    }
  };
  return node;
}
