/** `althing mount`: serves a bucket to the kernel until it is unmounted, or until a signal. */

import { once } from "node:events";
import type { Server } from "node:http";
import { hasCode, messageOf } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { clock } from "../../client/clock.ts";
import { HttpInodes } from "../../client/http-inodes.ts";
import { http } from "../../host/node-http.ts";
import { MountPoint } from "../../mount/fuse/mount-point.ts";
import { type Mount, mount } from "../../mount/mount.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { plural, showBytes, showTime } from "../show.ts";
import { untilAborted } from "../stop-signal.ts";

interface MountFlags extends ClientOptions {
  readonly readOnly?: boolean;
  readonly snapshot?: string;
  readonly allowOther?: boolean;
  readonly uid?: number;
  readonly gid?: number;
  readonly fileMode?: number;
  readonly dirMode?: number;
  readonly cacheTimeout?: number;
  readonly cacheInodes?: number;
  readonly metricsPort?: number;
}

/** How long a system call waits for an unavailable cluster before it fails with EIO. */
const TIMEOUT_MS = 60_000;

export async function mountCommand(
  context: CommandContext,
  path: string,
  directory: string,
  flags: MountFlags,
): Promise<void> {
  const { output } = context;
  const [bucket = "", ...folders] = path
    .replace(/^s3:\/\//, "")
    .split("/")
    .filter((name) => name !== "");
  if (flags.snapshot !== undefined) folders.push(".snapshot", flags.snapshot);
  const source = [bucket, ...folders].join("/");
  const point = new MountPoint(directory);
  const { urls, credentials } = endpointsOf(context, flags);
  const service = new HttpInodes({ urls, clock, credentials, timeoutMs: flags.timeout ?? TIMEOUT_MS });
  let mounted: Mount | undefined;
  const metrics = await serveMetrics(flags.metricsPort, () => mounted?.metrics() ?? "");
  // A terminal that closes sends SIGHUP twice, from the shell and from the kernel. So the listener stays until the end.
  const hangUp = Promise.withResolvers<void>();
  process.on("SIGHUP", hangUp.resolve);
  try {
    mounted = await mount(point, {
      service,
      bucket,
      folder: folders.join("/"),
      readOnly: flags.readOnly === true,
      allowOther: flags.allowOther === true,
      cacheMs: flags.cacheTimeout ?? 1_000,
      inodesMax: flags.cacheInodes ?? 50_000,
      defaults: {
        uid: flags.uid ?? process.getuid?.() ?? 0,
        gid: flags.gid ?? process.getgid?.() ?? 0,
        fileMode: flags.fileMode ?? 0o644,
        directoryMode: flags.dirMode ?? 0o755,
      },
      log: (message) => {
        output.record({ event: "warning", message });
        if (!output.json) output.note(`${showTime(Date.now())} ${message}`);
      },
    }).catch((error: unknown) => {
      throw withHint(error, source, flags);
    });
    const { readOnly, statistics } = mounted;
    output.record({ event: "mounted", source, directory: point.path, readOnly });
    output.line(`Mounted ${source} on ${point.path}${readOnly ? ", read-only" : ""}. Press Ctrl-C to unmount.`);
    let unreportedFiles = 0;
    try {
      await Promise.race([mounted.ended, untilAborted(context.signal), hangUp.promise]);
    } finally {
      ({ unreportedFiles } = await mounted.close());
    }
    const { readBytes, writtenBytes, failedWriteBacks } = statistics;
    output.record({ event: "unmounted", readBytes, writtenBytes, failedWriteBacks });
    output.line(`Unmounted ${point.path}: read ${showBytes(readBytes)}, wrote ${showBytes(writtenBytes)}.`);
    if (failedWriteBacks > 0) output.note(`${plural(failedWriteBacks, "write-back")} failed; see the messages above.`);
    if (unreportedFiles > 0) {
      const message = `Cannot store the buffered writes to ${plural(unreportedFiles, "file")}`;
      throw new CliFailure("failure", message, { next: "write the data since the last fsync again" });
    }
  } finally {
    process.off("SIGHUP", hangUp.resolve);
    service.close();
    metrics?.close().closeAllConnections();
  }
}

async function serveMetrics(port: number | undefined, render: () => string): Promise<Server | undefined> {
  if (port === undefined) return undefined;
  const server = http.createServer((_, response) => {
    response.writeHead(200, { "content-type": "text/plain; version=0.0.4" }).end(render());
  });
  await once(server.listen(port, "127.0.0.1"), "listening").catch((cause: unknown) => {
    const next = "choose another --metrics-port";
    throw new CliFailure("conflict", `Cannot serve metrics: ${messageOf(cause)}`, { next, cause });
  });
  return server;
}

function withHint(error: unknown, source: string, { snapshot }: MountFlags): unknown {
  if (!hasCode(error, "NOT_FOUND") || error.details["next"] !== undefined) return error;
  const next =
    snapshot === undefined
      ? `${clusterHint("fs ls")} lists the buckets; ${clusterHint(`fs mkdir ${shellWord(source)}`)} creates it`
      : `${clusterHint("fs snapshot PATH")} lists the snapshots`;
  return new CliFailure("notFound", `Cannot mount ${source}: it does not exist`, {
    code: error.code,
    next,
    cause: error,
  });
}
