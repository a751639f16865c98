/**
 * What maps have emitted, for the tasks that reduce it. They ask the node beside them, whichever node has it (`node/jobs/job-runs.ts`).
 *
 *     GET /_althing/v1/runs/2/3f2a9c01b7de?ranges=map-00003.0.1.7/run-0/0/262144,map-00005.0.1.9/run-0/0/1000
 *
 * M1. An answer that fails half-way ends with a broken connection, so that nobody takes it for complete.
 * M2. Only administrators may read all that jobs have emitted, and whoever is on the node's machine, as `file-guard.ts` has it.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { pipeline } from "node:stream/promises";
import { AssertionError } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import { RUNS_PATH } from "../../database/remote/api-path.ts";
import type { JobRuns } from "../../node/jobs/job-runs.ts";
import type { Observer } from "../../ports/observer.ts";
import { respondJson } from "../http/respond.ts";
import { apiFailure } from "./api-error.ts";
import type { FileGuard } from "./file-guard.ts";

/** A task that takes nothing for so long is disconnected. */
const STALL_MS = 300_000;

export interface RunCopySource {
  readonly runs: Pick<JobRuns, "read">;
  /** Without it everybody who can reach the port may read everything. */
  readonly guard: FileGuard | undefined;
  readonly observer: Observer;
}

/** False: it is not a request for these. */
export function serveRunCopy(source: RunCopySource, request: IncomingMessage, response: ServerResponse): boolean {
  const { url = "" } = request;
  const found = /^(\d{1,9})\/([^/?]+)\?ranges=(.+)$/.exec(url.slice(RUNS_PATH.length));
  if (request.method !== "GET" || found === null) return false;
  request.resume();
  send(source, request, response, found).catch((error: unknown) => {
    if (error instanceof AssertionError) throw error;
    if (response.destroyed) return; // the task has closed the connection
    if (response.headersSent) {
      response.destroy(); // M1
      return;
    }
    const failure = apiFailure(error, url.slice(0, 256), source.observer);
    respondJson(response, failure.status, `${JSON.stringify(failure.body)}\n`);
  });
  return true;
}

async function send(
  { runs, guard }: RunCopySource,
  request: IncomingMessage,
  response: ServerResponse,
  [, node = "", job = "", named = ""]: readonly string[],
): Promise<void> {
  await guard?.checkAll(request); // M2
  if (Number(node) === 0) throw new AlthingError("REQUEST_INVALID", "Cannot read a run: there is no node 0");
  const ranges = named.split(",").map((range) => {
    const [, attempt = "", file = "", from = 0, to = 0] =
      /^([^/]+)\/([^/]+)\/(\d{1,15})\/(\d{1,15})$/.exec(range) ?? [];
    return { job, attempt, file, from: Number(from), to: Number(to) }; // `read` refuses what is empty
  });
  const pieces = runs.read(nodeId(Number(node)), ranges);
  try {
    const piece = await pieces.next(); // before the status, so that a run that is gone gets an error
    response.setTimeout(STALL_MS, () => response.destroy());
    response.writeHead(200, {
      "content-type": "application/octet-stream",
      "content-length": ranges.reduce((sum, { from, to }) => sum + to - from, 0),
      "x-content-type-options": "nosniff",
    });
    if (piece.done === true) {
      response.end();
      return;
    }
    await pipeline(async function* () {
      yield piece.value;
      yield* pieces;
    }, response);
  } finally {
    await pieces.return();
  }
}
