/**
 * One process of the floor of etcd's puts: a log that is replicated over TLS, without consensus or checksums. The
 * leader responds when it and one follower have synced the request. The other follower gets the log in batches. With
 * `stored`, each process also writes every request to LMDB as one row, without decoding or indexing it.
 *
 *     put-floor.ts DIRECTORY stored|logged PORT [EAGER_PORT LAZY_PORT]
 */
import { once } from "node:events";
import { fdatasync, fdatasyncSync, openSync, writeSync } from "node:fs";
import type { Socket } from "node:net";
import { join } from "node:path";
import { connect, createServer } from "node:tls";
import { recordKey } from "../../src/coordination/store/record.ts";
import { LmdbEngine } from "../../src/host/lmdb/lmdb-engine.ts";
import type { EngineWrite } from "../../src/storage/engine/engine.ts";
import { servePuts } from "./put-server.ts";

const FILE_BYTES = 32 * 1024 * 1024;
const LAZY_MS = 10;
const CHECKPOINT_ROWS = 10_000;
const LENGTH_BYTES = 4;
const tls = { ciphers: "TLS_AES_128_GCM_SHA256" };
const psk = Buffer.alloc(32, "floor");

const [directory = "", mode, ...ports] = process.argv.slice(2);
const [port = 0, eagerPort, lazyPort] = ports.map(Number);

/** Overwrites a file of full length, so that a sync changes no metadata. */
const fd = openSync(join(directory, "log"), "w");
writeSync(fd, Buffer.alloc(FILE_BYTES));
fdatasyncSync(fd);
let offset = 0;

const engine = mode === "stored" ? await LmdbEngine.open(join(directory, "store")) : undefined;
const rows: EngineWrite[] = [];
let revision = 0;
let checkpoint: Promise<unknown> = Promise.resolve();
/** The beginning of a request that is not complete yet. */
let rest: Buffer = Buffer.alloc(0);

/** In the log, each request follows its length. */
function store(bytes: Buffer): void {
  if (engine === undefined) return;
  const log = rest.length === 0 ? bytes : Buffer.concat([rest, bytes]);
  let at = 0;
  while (at + LENGTH_BYTES <= log.length && at + LENGTH_BYTES + log.readUInt32LE(at) <= log.length) {
    const value = new Uint8Array(log.buffer, log.byteOffset + at + LENGTH_BYTES, log.readUInt32LE(at));
    rows.push({ type: "put", key: recordKey(++revision, 0), value });
    at += LENGTH_BYTES + value.length;
  }
  rest = log.subarray(at);
  if (rows.length < CHECKPOINT_ROWS) return;
  const writes = rows.splice(0);
  checkpoint = checkpoint.then(() => engine.write(writes));
}

/** Syncs in the thread pool, as a node of a cluster has to (design/consensus.md). */
function append(bytes: Buffer, done: () => void): void {
  if (offset + bytes.length > FILE_BYTES) offset = 0;
  offset += writeSync(fd, bytes, 0, bytes.length, offset);
  fdatasync(fd, (error) => {
    if (error !== null) throw error;
    done();
  });
  store(bytes);
}

/** Acknowledges each byte count with four bytes. */
function follow(socket: Socket): void {
  const received: Buffer[] = [];
  let isSyncing = false;
  const appendReceived = (): void => {
    if (isSyncing || received.length === 0) return;
    isSyncing = true;
    const bytes = Buffer.concat(received.splice(0));
    append(bytes, () => {
      socket.write(new Uint8Array(Uint32Array.of(bytes.length).buffer));
      isSyncing = false;
      appendReceived();
    });
  };
  socket.on("data", (bytes: Buffer) => {
    received.push(bytes);
    appendReceived();
  });
  socket.on("error", () => undefined); // the leader has ended
}

/** One batch is in flight. */
async function lead(eager: Socket, lazy: Socket): Promise<void> {
  const waiting = Buffer.alloc(FILE_BYTES);
  const withheld: Buffer[] = [];
  let replies: (() => void)[] = [];
  let [waitingBytes, releasedMs] = [0, 0];
  let open: { readonly replies: readonly (() => void)[]; unacknowledged: number; isSynced: boolean } | undefined;
  const send = (): void => {
    if (open !== undefined || replies.length === 0) return;
    const bytes = Buffer.from(waiting.subarray(0, waitingBytes));
    const batch = { replies, unacknowledged: bytes.length, isSynced: false };
    [open, replies, waitingBytes] = [batch, [], 0];
    eager.write(bytes);
    append(bytes, () => {
      batch.isSynced = true;
      commit();
    });
    withheld.push(bytes);
    if (performance.now() - releasedMs < LAZY_MS) return;
    releasedMs = performance.now();
    lazy.write(Buffer.concat(withheld.splice(0)));
  };
  const commit = (): void => {
    if (open?.isSynced !== true || open.unacknowledged > 0) return;
    const committed = open.replies;
    open = undefined;
    send();
    for (const reply of committed) reply();
  };
  eager.on("data", (counts: Buffer) => {
    for (let at = 0; at < counts.length && open !== undefined; at += 4) open.unacknowledged -= counts.readUInt32LE(at);
    commit();
  });
  lazy.resume();
  await servePuts(port, (request, reply) => {
    waiting.set(request, waiting.writeUInt32LE(request.length, waitingBytes));
    waitingBytes += LENGTH_BYTES + request.length;
    if (replies.push(reply) === 1) setImmediate(send);
  });
}

function dial(to: number): Socket {
  const pskCallback = () => ({ psk, identity: "leader" });
  // The key identifies the follower, which has no certificate.
  const options = { ...tls, pskCallback, checkServerIdentity: () => undefined };
  return connect(to, "127.0.0.1", options).setNoDelay();
}

if (eagerPort !== undefined && lazyPort !== undefined) await lead(dial(eagerPort), dial(lazyPort));
else {
  const server = createServer({ ...tls, noDelay: true, pskCallback: () => psk }, follow);
  await once(server.listen(port, "127.0.0.1"), "listening");
}
process.on("disconnect", () => process.exit(0)); // the parent has ended
process.send?.("ready");
