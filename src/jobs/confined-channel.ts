/**
 * The channel between a worker and a confined executor: one socket, with a length before each message. The IPC channel
 * of Node.js cannot be used, because it trusts the child: a malformed or huge message would end the worker.
 *
 * executor/untrusted-reports. A report of a confined executor is size-limited JSON, and is validated before it is used.
 */
import type { Duplex } from "node:stream";
import { deserialize, serialize } from "node:v8";
import { hasMoreValues, isDeeper } from "../base/json-depth.ts";
import { pack, validRow } from "../mapreduce/cluster/job-rows.ts";
import type { ExecutorCommand, ExecutorReport } from "./executor-messages.ts";

/** The file descriptor in the executor, and the argument that tells it to use the channel. */
export const CHANNEL_FD = 3;
export const CONFINED_FLAG = "--confined";

/** Above the size of a row, so that the worker reports a task with too many counters as such. */
const REPORT_BYTES_MAX = 16 * 1024 * 1024;
const LEVELS_MAX = 16;
const VALUES_MAX = 1_000_000;
const READY = "ready";

export function sendCommand(channel: Duplex, command: ExecutorCommand): void {
  send(channel, serialize(command));
}

export function onCommands(channel: Duplex, handle: (command: ExecutorCommand) => void): void {
  // The worker is trusted.
  onMessages(channel, Number.POSITIVE_INFINITY, (bytes) => bytes && handle(deserialize(bytes) as ExecutorCommand));
}

/** The worker does not need the job's description, which it has from the submitter. */
export function sendReport(channel: Duplex, report: ExecutorReport): void {
  send(channel, Buffer.from(report.type === "ready" ? READY : pack({ name: "", node: "", message: report })));
}

/** executor/untrusted-reports. `handle` gets undefined for an invalid message. */
export function onReports(channel: Duplex, handle: (report: ExecutorReport | undefined) => void): void {
  onMessages(channel, REPORT_BYTES_MAX, (bytes) => {
    // Fields beyond the schema are retained, and serializing a deep one would overflow the stack.
    const isRejected = bytes === undefined || isDeeper(bytes, LEVELS_MAX) || hasMoreValues(bytes, VALUES_MAX);
    const text = isRejected ? undefined : bytes.toString();
    if (text === READY) return handle({ type: "ready", stages: [], fileHash: undefined, packed: undefined });
    const report = validRow<{ readonly message: ExecutorReport | { readonly type: "lost" } }>("report", text)?.message;
    handle(report?.type === "lost" ? undefined : report);
  });
}

function send(channel: Duplex, bytes: Uint8Array): void {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  channel.write(Buffer.concat([length, bytes]));
}

/** A message above the limit is reported as undefined, and closes the channel. */
function onMessages(channel: Duplex, bytesMax: number, handle: (bytes: Buffer | undefined) => void): void {
  let length: number | undefined;
  channel.on("readable", () => {
    while (!channel.destroyed) {
      const wanted = length ?? 4;
      const bytes = channel.read(wanted) as Buffer | null; // no encoding is set
      if (bytes === null || bytes.length < wanted) return;
      const isBody = length !== undefined;
      length = isBody ? undefined : bytes.readUInt32BE();
      if (isBody) handle(bytes);
      else if (length === 0 || (length ?? 0) > bytesMax) {
        channel.destroy();
        handle(undefined);
      }
    }
  });
}
