/** Runs the server of `server/server.ts` with the settings and hooks of the command line. */

import { LogObserver } from "../host/observers/log-observer.ts";
import type { JobHost } from "../jobs/cluster/job-host.ts";
import type { Observer } from "../ports/observer.ts";
import type { DevControl } from "../protocols/console/dev-control.ts";
import type { NodeSettings } from "../server/config/node-config.ts";
import { confinementProbe, openJobHost } from "../server/job-hosting.ts";
import { openServer as open, type Server, type ServerOptions } from "../server/server.ts";
import { invocation } from "./invocation.ts";
import { setSqlFlags } from "./v8-flags.ts";
import { VERSION } from "./version.ts";

export interface ServerHooks {
  /** Called when the node's view of the leader changes; 0: none is known. */
  readonly onLeader: (leader: number, term: number) => void;
  /** As in `ServerOptions`. */
  readonly localTls: boolean;
  /** Absent: no program supervises this node. */
  readonly dev?: DevControl;
}

export interface RunningServer {
  readonly server: Server;
  /** The node's log, for events of the process around it. */
  readonly log: Observer;
  /** Undefined: the node runs no jobs. */
  readonly openJobs: () => Promise<JobHost | undefined>;
}

/** Fails as `openServer` of `server/server.ts` does. */
export async function openServer(settings: NodeSettings, hooks: ServerHooks): Promise<RunningServer> {
  const log = new LogObserver({ level: settings.logLevel, base: { node: settings.node.id } });
  const options: ServerOptions = {
    node: settings.node,
    dir: settings.dir,
    blobDirs: settings.blobDirs,
    listen: settings.listen,
    insecure: settings.insecure,
    ...settings.certificates,
    localTls: hooks.localTls,
    administrator: settings.administrator,
    zone: settings.zone,
    domains: settings.domains,
    trustedProxies: settings.trustedProxies,
    guestAccess: settings.guestAccess,
    adminTokenFile: settings.adminTokenFile,
    masterKeyFile: settings.masterKeyFile,
    jobSlots: settings.jobSlots,
    jobConfinement: settings.jobSlots === 0 ? undefined : confinementProbe(settings.jobConfinement),
    observer: log,
    version: VERSION,
    processMetrics: true,
    beforeSql: setSqlFlags,
    invocation: invocation(),
    ...(hooks.dev === undefined ? {} : { dev: hooks.dev }),
  };
  const server = await open(options);
  const { group } = server.node;
  let last = -1;
  let lastTerm = 0;
  const notify = (): void => {
    const leader = group.leader ?? 0;
    const { term } = group;
    if (leader === last && (leader === 0 || term === lastTerm)) return;
    last = leader;
    lastTerm = term;
    hooks.onLeader(leader, term);
  };
  group.onChange(notify);
  notify();
  return { server, log, openJobs: () => openJobHost(server, options) };
}
