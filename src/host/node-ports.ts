/** All ports of one node, on Node.js. */

import type { Observer } from "../ports/observer.ts";
import type { Ports } from "../ports/ports.ts";
import { EventLoopIteration } from "./event-loop-iteration.ts";
import { MemoryDisk } from "./memory-disk.ts";
import type { ConnectionOptions } from "./network/node-connection.ts";
import { NodeNetwork } from "./network/node-network.ts";
import { NodeClock } from "./node-clock.ts";
import { type NodeDisk, openNodeDisk } from "./node-disk.ts";
import { nodeKernels } from "./node-kernels.ts";
import { NodeRandom } from "./node-random.ts";
import { StallDetector } from "./stall-detector.ts";
import type { NodeCertificates } from "./tls/node-certificates.ts";

export interface NodePorts extends Ports {
  readonly disk: NodeDisk;
}

/** All but the disk. */
function portsWithoutDisk({ observer, ...connection }: Omit<NodePortsOptions, "directory">): Omit<Ports, "disk"> {
  // Shared, so that what a clock callback sends leaves in the same event-loop iteration
  const iteration = new EventLoopIteration(new StallDetector(observer));
  return {
    clock: new NodeClock({ iteration }),
    random: new NodeRandom(),
    network: new NodeNetwork({ ...connection, iteration, observer }),
    kernels: nodeKernels,
    observer,
  };
}

/** Ports for a node whose files are in memory. */
export function openMemoryPorts(
  options: Omit<NodePortsOptions, "directory">,
  disk: MemoryDisk = new MemoryDisk({ isVolatile: true }),
): Ports {
  return { ...portsWithoutDisk(options), disk };
}

export interface NodePortsOptions extends ConnectionOptions {
  /** The data directory; created if it is missing. */
  readonly directory: string;
  readonly observer: Observer;
  /** Default: from the user's local CA. */
  readonly certificates?: NodeCertificates;
}

/** Fails with CONFIG_INVALID if the directory cannot be created. It is not locked here: the node does that first. */
export async function openNodePorts(options: NodePortsOptions): Promise<NodePorts> {
  const { directory, ...others } = options;
  return { ...portsWithoutDisk(others), disk: await openNodeDisk(directory) };
}
