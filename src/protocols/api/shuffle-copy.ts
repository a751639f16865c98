/**
 * Serves map output to reduce tasks. A task requests it from its local node, whichever node stores it
 * (`node/jobs/shuffle-service.ts`).
 *
 *     GET /_althing/v1/runs/2/3f2a9c01b7de?ranges=map-00003.0.1.7/run-0/0/262144,map-00005.0.1.9/run-0/0/1000
 *
 * shuffle-copy/abort-on-failure. If a response fails partway, the connection is aborted, so that the task cannot
 *     mistake it for complete.
 * shuffle-copy/own-job. A task reads only the map output of its own job.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { RUNS_PATH } from "../../database/remote/api-path.ts";
import type { ShuffleService } from "../../node/jobs/shuffle-service.ts";
import type { Observer } from "../../ports/observer.ts";
import type { JobAccess } from "../../services/job-access.ts";
import type { HttpAccess } from "../http/http-access.ts";
import { BINARY_HEADERS, failDownload, sendDownload } from "./api-body.ts";

export interface RunCopySource {
  readonly runs: Pick<ShuffleService, "read">;
  readonly http: HttpAccess;
  readonly jobs: Pick<JobAccess, "requireMapOutput">;
  readonly observer: Observer;
}

/** False: the request is not for a run. */
export function serveShuffleCopy(source: RunCopySource, request: IncomingMessage, response: ServerResponse): boolean {
  const { url = "" } = request;
  const found = /^(\d{1,9})\/([^/?]+)\?ranges=(.+)$/.exec(url.slice(RUNS_PATH.length));
  if (request.method !== "GET" || found === null) return false;
  request.resume();
  send(source, request, response, found).catch((error: unknown) => {
    failDownload(response, error, url.slice(0, 256), source.observer); // shuffle-copy/abort-on-failure
  });
  return true;
}

async function send(
  { runs, http, jobs }: RunCopySource,
  request: IncomingMessage,
  response: ServerResponse,
  [, node = "", job = "", named = ""]: readonly string[],
): Promise<void> {
  await jobs.requireMapOutput(await http.authorize(request, "handler", "read a run"), job); // shuffle-copy/own-job
  if (Number(node) === 0) throw new AlthingError("REQUEST_INVALID", "Cannot read a run: there is no node 0");
  const ranges = named.split(",").map((range) => {
    const [, attempt = "", file = "", from = 0, to = 0] =
      /^([^/]+)\/([^/]+)\/(\d{1,15})\/(\d{1,15})$/.exec(range) ?? [];
    return { job, attempt, file, from: Number(from), to: Number(to) }; // `read` rejects empty values
  });
  const headers = { ...BINARY_HEADERS, "content-length": ranges.reduce((sum, { from, to }) => sum + to - from, 0) };
  await sendDownload(response, runs.read(nodeId(Number(node)), ranges), 200, headers);
}
