/**
 * One of three processes that do only what no replicated store can avoid. They are the floors of `npm run bench fs`.
 * - A small GET: the three digests of its signature, and a round trip to another node that all reads of an iteration
 *   share, because a node cannot know alone that its data is current.
 * - A change of `bare-mount.ts`: one write and one sync on each node. It is acknowledged when two have synced.
 * They have no TLS, no permissions, no transactions and no index.
 *
 * Arguments: a directory, the address for S3, and those of the three nodes, beginning with this one.
 */
import { hash } from "node:crypto";
import { fdatasyncSync, openSync, writeSync } from "node:fs";
import { createServer, type Socket } from "node:net";
import { join } from "node:path";
import { encodedHmacSha256 } from "../../src/host/node-digests.ts";
import { NodeNetwork } from "../../src/host/network/node-network.ts";
import type { Connection } from "../../src/ports/network.ts";
import { until } from "../../test/e2e/lib/until.ts";
import { BareFrame, contentOf, SMALL_OBJECT_BYTES } from "./s3-jobs.ts";

const LOG_BYTES = 64 * 2 ** 20;
const HEAD = Buffer.from(`HTTP/1.1 200 OK\r\ncontent-length: ${SMALL_OBJECT_BYTES}\r\n\r\n`);
const SIGNING_KEY = new Uint8Array(32);

const [folder = "", s3Address = "", address = "", ...others] = process.argv.slice(2);
process.stdin.on("end", () => process.exit(0)).resume(); // the benchmark has ended

const log = openSync(join(folder, "log"), "w");
writeSync(log, Buffer.alloc(LOG_BYTES)); // so that a sync changes no metadata
fdatasyncSync(log);
let logEnd = 0;

function store(record: Uint8Array): void {
  if (logEnd + record.length > LOG_BYTES) logEnd = 0;
  logEnd += writeSync(log, record, 0, record.length, logEnd);
  fdatasyncSync(log);
}

/** The mount has one change in flight. */
let changes = 0;
let mount: Connection | undefined;
let batch: { readonly socket: Socket; readonly index: number }[] = [];
const reading: (typeof batch)[] = [];

function serve(from: Connection, frame: Uint8Array): void {
  const body = frame.subarray(1);
  if (frame[0] === BareFrame.read) {
    const indexes = new Uint32Array(body.slice().buffer);
    const objects = Array.from(indexes, (index) => contentOf(index, SMALL_OBJECT_BYTES));
    from.send(Buffer.concat([Uint8Array.of(BareFrame.objects), ...objects]));
  } else if (frame[0] === BareFrame.copy) {
    store(body);
    from.send(Uint8Array.of(BareFrame.synced));
  } else {
    changes++;
    mount = from;
    for (const peer of peers) peer.send(Buffer.concat([Uint8Array.of(BareFrame.copy), body]));
    setImmediate(() => store(body)); // after the copies have left, and before any response is read
  }
}

function respond(objects: Uint8Array): void {
  for (const [i, { socket }] of (reading.shift() ?? []).entries())
    socket.write(Buffer.concat([HEAD, objects.subarray(i * SMALL_OBJECT_BYTES, (i + 1) * SMALL_OBJECT_BYTES)]));
}

/** One batch is in flight at a time, so that batches are large. */
function readBatch(): void {
  if (batch.length === 0 || reading.length > 0) return;
  const indexes = Uint32Array.from(batch, ({ index }) => index);
  peers[0]?.send(Buffer.concat([Uint8Array.of(BareFrame.read), new Uint8Array(indexes.buffer)]));
  reading.push(batch);
  batch = [];
}

const network = new NodeNetwork();
await network.listen(address, (from) => {
  from.onFrame = (frame) => serve(from, frame);
});
const peers = await Promise.all(
  others.map((other) => until(`the node at ${other}`, 30_000, () => network.dial(other).catch(() => undefined))),
);
for (const peer of peers) {
  let synced = 0;
  peer.onFrame = (frame) => {
    if (frame[0] === BareFrame.objects) {
      respond(frame.subarray(1));
      setImmediate(readBatch);
    } else if (++synced === changes) {
      mount?.send(Uint8Array.of(BareFrame.synced));
      mount = undefined;
    }
  };
}

const [host, port] = s3Address.split(":");
createServer({ noDelay: true }, (socket) => {
  socket.on("error", () => undefined);
  // The load generator writes each request at once.
  socket.on("data", (bytes: Buffer) => {
    const request = bytes.toString("latin1");
    encodedHmacSha256(SIGNING_KEY, hash("sha256", request), "hex");
    const pathEnd = request.indexOf(" HTTP/");
    if (batch.push({ socket, index: Number(request.slice(pathEnd - 6, pathEnd)) }) === 1) setImmediate(readBatch);
  });
}).listen(Number(port), host, () => console.log("ready"));
