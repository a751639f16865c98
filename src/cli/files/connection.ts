/** Connects the file commands to a cluster: the `Files` API, and the service below it for multipart transfers. */

import { AlthingError } from "../../base/errors.ts";
import { clock } from "../../client/clock.ts";
import { HttpFiles, IDLE_TIMEOUT_MS } from "../../client/http-files.ts";
import { Files } from "../../fs/files/files.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { NodeRandom } from "../../host/node-random.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";
import { toFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";

export interface FilesConnection {
  readonly files: Files;
  readonly service: HttpFiles;
}

/** How long a request is retried while the cluster is unavailable, for example during an election. */
const TIMEOUT_MS = 15_000;

/** Runs one command with a connection, and adds a next step to file errors. */
export async function withFiles<T>(
  context: CommandContext,
  options: ClientOptions,
  work: (connection: FilesConnection) => Promise<T>,
): Promise<T> {
  const { urls, credentials } = endpointsOf(context, options);
  const service = new HttpFiles({
    urls,
    clock,
    credentials,
    retryForMs: options.timeout ?? TIMEOUT_MS,
    idleTimeoutMs: Math.max(options.timeout ?? 0, IDLE_TIMEOUT_MS),
  });
  try {
    return await work({
      service,
      files: new Files(service, { clock: new NodeClock(), kernels: nodeKernels, random: new NodeRandom() }),
    });
  } catch (error) {
    const next = error instanceof AlthingError ? nextStep(error) : undefined;
    throw next === undefined ? error : toFailure(error).with({ next });
  } finally {
    service.close();
  }
}

function nextStep({ details }: AlthingError): string | undefined {
  switch (details["reason"]) {
    case "no-such-bucket":
      return `${clusterHint("fs ls")} lists the buckets; ${clusterHint("fs mkdir BUCKET")} creates one`;
    case "no-such-object":
      return `${clusterHint("fs ls BUCKET")} lists the files; folder names end in /`;
    case "bucket-not-empty":
      return `list it with ${clusterHint("fs ls BUCKET")}, or remove it recursively: ${clusterHint("fs rm -r BUCKET")}`;
    case "quota-exceeded":
      return `remove something, or raise the limit: ${clusterHint("fs quota PATH")} with --bytes SIZE or --files COUNT`;
    case "space-pending":
      return `${clusterHint("fs quota BUCKET")} shows what is being freed; --bytes SIZE raises the limit`;
    default:
      return undefined;
  }
}
