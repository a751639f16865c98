/** Runs the server of `server/server.ts` with the settings and hooks of the command line. */

import type { Confinement } from "../host/job-sandbox.ts";
import { LogObserver } from "../host/observers/log-observer.ts";
import type { Observer } from "../ports/observer.ts";
import type { DevControl } from "../protocols/console/dev-control.ts";
import type { NodeSettings } from "../server/config/node-config.ts";
import { openServer as open, type Server } from "../server/server.ts";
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
  /** The first call starts a process, so the node's start does not call it. */
  readonly confinement: () => Promise<Confinement>;
}

/** Fails as `openServer` of `server/server.ts` does. */
export async function openServer(settings: NodeSettings, hooks: ServerHooks): Promise<RunningServer> {
  const log = new LogObserver({ level: settings.logLevel, base: { node: settings.node.id } });
  let probed: Promise<Confinement> | undefined;
  const confinement = (): Promise<Confinement> => (probed ??= confinementOf(settings));
  const server = await open({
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
    jobConfinement: settings.jobSlots === 0 ? undefined : confinement,
    observer: log,
    version: VERSION,
    processMetrics: true,
    beforeSql: setSqlFlags,
    invocation: invocation(),
    ...(hooks.dev === undefined ? {} : { dev: hooks.dev }),
  });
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
  return { server, log, confinement };
}

async function confinementOf({ jobConfinement }: NodeSettings): Promise<Confinement> {
  if (jobConfinement === "off") return { type: "none", reason: "its setting jobConfinement is off" };
  return await (await import("../host/job-sandbox.ts")).probeConfinement();
}
