/**
 * `GET debug`: the process, configuration, log and metrics of the node that receives the request
 * (design/consensus.md#monitoring).
 */

import { availableParallelism, freemem, loadavg, release, totalmem } from "node:os";
import type { debugRoutes } from "../../api/node.ts";
import type { NodeConfig } from "../../config/node-config.ts";
import type { RecentLog } from "../../host/observers/recent-log.ts";
import type { Handlers } from "../../protocols/api/route.ts";

export interface DebugSources {
  readonly config: NodeConfig;
  readonly log: RecentLog;
}

/** A list of what to include, so that a later option with a secret is not included by default. */
const OPTIONS = [
  ...["id", "name", "cluster", "peerListen", "peerAddress", "clientUrls", "initialMembers", "consensus", "quorums"],
  ...["priority", "limits", "timings", "snapshotBytesPerSecond", "walSegmentBytes", "autoCompaction"],
];

export function debugHandlers(
  { config, log }: DebugSources,
  metrics: () => Promise<{ readonly text: string }>,
): Handlers<typeof debugRoutes> {
  return {
    collect: async () => {
      const { platform, arch, version } = process;
      return {
        process: {
          ...{ platform, arch, kernel: release(), nodejs: version, time: new Date().toISOString() },
          ...{
            cpus: availableParallelism(),
            load: loadavg(),
            totalMemoryBytes: totalmem(),
            freeMemoryBytes: freemem(),
          },
          ...{
            memoryLimitBytes: process.constrainedMemory(),
            memory: process.memoryUsage(),
            usage: process.resourceUsage(),
          },
        },
        config: Object.fromEntries(Object.entries(config).filter(([name]) => OPTIONS.includes(name))),
        log: log.lines(),
        metrics: (await metrics()).text,
      };
    },
  };
}
