/** The ports of a node that `replicate()` starts. */
import { resolve } from "node:path";
import { nodeDefaults } from "../config/node-config.ts";
import { type NodePorts, openNodePorts } from "../host/node-ports.ts";
import type { ReplicateOptions } from "../node/replicated-node.ts";
import { isolated, noopObserver } from "../ports/observer.ts";
import { openCertificates } from "./certificates.ts";

/** Fails as `openCertificates` and `openNodePorts` do. */
export function openReplicaPorts(options: Omit<ReplicateOptions<never, never, never>, "machine">): Promise<NodePorts> {
  const { id: nodeId, cluster = nodeDefaults.cluster } = options;
  const observer = options.observer === undefined ? noopObserver : isolated(options.observer);
  // Certificates are reloaded later, when the working directory may be another.
  const dir = resolve(options.dir);
  const certsDir = options.certsDir === undefined ? undefined : resolve(options.certsDir);
  const peerListen = options.listen ?? options.peers?.find(({ id }) => id === nodeId)?.address ?? "127.0.0.1:0";
  const settings = { dir, certsDir, peerListen, listen: false, insecure: false } as const;
  return openNodePorts({
    directory: dir,
    observer,
    certificates: openCertificates({ cluster, nodeId }, settings, observer),
  });
}
