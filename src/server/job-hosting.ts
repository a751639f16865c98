/** Lets a node run the tasks of jobs, whether it is a process or embedded. */
import { rm } from "node:fs/promises";
import path from "node:path";
import { lazy } from "../base/lazy.ts";
import type { Confinement } from "../host/job-sandbox.ts";
import { localAuthorityDirectories } from "../host/tls/local-authority.ts";
import { KEY_FILE } from "../host/tls/node-certificates.ts";
import type { JobHost } from "../jobs/cluster/job-host.ts";
import { RUNS_DIRECTORY, WORK_DIRECTORY } from "../node/jobs/job-directories.ts";
import { guestAccessOf } from "./guests.ts";
import type { Server, ServerOptions } from "./server.ts";

/** Tasks leave this multiple of the disk reserve free. Below half of that, the node starts to reject row writes. */
const JOB_RESERVES = 16;

/** Returns `jobConfinement` for a node with job slots. Each call starts a process, until one has a result. */
export function confinementProbe(setting: "auto" | "off" = "auto"): () => Promise<Confinement> {
  return lazy(async (): Promise<Confinement> => {
    if (setting === "off") return { type: "none", reason: "its setting jobConfinement is off" };
    return await (await import("../host/job-sandbox.ts")).probeConfinement();
  });
}

/** A node without job slots runs no user code. An acceptor has no data, and runs no jobs either. */
export async function openJobHost(server: Server, options: ServerOptions): Promise<JobHost | undefined> {
  const { node, dir, blobDirs = [], jobSlots: slots = 0, jobConfinement: confinement, certsDir, observer } = options;
  if (dir === undefined) return undefined;
  const { keyspace, access } = server.node;
  const absolute = (name: string): string => path.resolve(dir, name); // the worker has another working directory
  const directories = { directory: absolute(WORK_DIRECTORY), runsDirectory: absolute(RUNS_DIRECTORY) };
  if (keyspace === undefined || slots === 0 || confinement === undefined) {
    // Removes the files of tasks from when the node still had slots. This can be slow, so the node does not wait.
    for (const directory of Object.values(directories))
      rm(directory, { recursive: true, force: true }).catch(() => undefined);
    return undefined;
  }
  const { JobHost } = await import("../jobs/cluster/job-host.ts");
  // The key separately, because it may be a link to another directory.
  const keys = certsDir === undefined ? localAuthorityDirectories() : [certsDir, path.join(certsDir, KEY_FILE)];
  const { publicKeyFile, adminTokenFile, masterKeyFile, administrator } = options;
  const hidden = [dir, ...blobDirs, ...keys, publicKeyFile, adminTokenFile, masterKeyFile, administrator?.passwordFile]
    .filter((one) => one !== undefined)
    .map((one) => path.resolve(one));
  const reserveBytes = JOB_RESERVES * node.limits.diskReserveBytes;
  return new JobHost({
    ...{ node: node.id, slots, hidden, ...directories, reserveBytes },
    ...{ keyspace, access, confinement, observer },
    hasGuestAccess: guestAccessOf(options) !== "none",
    serve: (socket) => server.serveApi(socket),
  });
}
