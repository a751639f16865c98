/**
 * The load generator of `npm run bench fs`, a process of its own. It prepares and signs all requests of a job, says so,
 * and begins when it is told to. Every response is checked: the status, and each byte of an object that is read.
 */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { sleep } from "../../test/e2e/lib/until.ts";
import { type HttpAnswer, HttpConnection } from "./http-exchange.ts";
import {
  block,
  contentOf,
  keyOf,
  type LargeObject,
  type PlainWriters,
  type S3Job,
  type S3Measure,
  type S3Report,
  type SmallObjects,
  type TextRequest,
} from "./s3-jobs.ts";
import { EMPTY_SHA256, S3Signer, sha256Hex, UNSIGNED } from "./s3-signer.ts";
import { percentile } from "./stats.ts";

const CHUNK_BYTES = 8 * 2 ** 20;
const TRIES_MAX = 10;
const TRY_MS = 100;

/** Since the last report. */
let repeated = 0;

/**
 * Repeats a request after the responses 500 and 503, as the SDKs of S3 do: on a busy machine a group may lose its
 * leader. `begin` makes what takes the body of a response.
 */
async function exchange(
  connection: HttpConnection,
  parts: () => Iterable<Uint8Array>,
  begin: () => (part: Buffer) => void,
): Promise<HttpAnswer> {
  for (let tries = 1; ; tries++) {
    const answer = await connection.exchange(parts(), begin());
    if ((answer.status !== 500 && answer.status !== 503) || tries === TRIES_MAX) return answer;
    repeated++;
    await sleep(tries * TRY_MS);
  }
}

/** Prepares a job. The result runs it. */
async function prepare(job: S3Job): Promise<() => Promise<S3Measure>> {
  switch (job.type) {
    case "small":
      return await prepareSmall(job);
    case "large":
      return await prepareLarge(job);
    case "text":
      return await prepareText(job);
    case "writers":
      return prepareWriters(job);
  }
}

async function prepareSmall(job: SmallObjects): Promise<() => Promise<S3Measure>> {
  const { endpoints, bucket, method, bytes, connections: count, requests: total, first, objects } = job;
  const signer = new S3Signer(job.key);
  const isPut = method === "PUT";
  const indexOf = (request: number): number => first + (isPut ? request : (request * 7_919) % objects);
  // The host is signed, so each request belongs to one node: those of a node are `endpoints.length` apart.
  const prepared = isPut ? total : Math.min(total, objects - (objects % endpoints.length));
  const requests = Array.from({ length: prepared }, (_, i) => {
    const index = indexOf(i);
    const body = isPut ? contentOf(index, bytes) : Buffer.alloc(0);
    const host = endpoints[i % endpoints.length] ?? "";
    const payload = isPut ? sha256Hex(body) : EMPTY_SHA256;
    const head = signer.head({
      method,
      host,
      path: `/${bucket}/${keyOf(job, index)}`,
      bodyBytes: body.length,
      payload,
    });
    return Buffer.concat([Buffer.from(head), body]);
  });
  // After signing, because servers close connections that say nothing.
  const connections = await Promise.all(
    Array.from({ length: count }, (_, i) => HttpConnection.open(endpoints[i % endpoints.length] ?? "")),
  );
  const tookMs: number[] = [];

  const client = async (connection: HttpConnection, lane: number): Promise<void> => {
    const answered = Buffer.alloc(bytes);
    for (let i = takeNext(lane); i < total; i = takeNext(lane)) {
      const request = requests[i % requests.length];
      if (request === undefined) throw new Error("Cannot send a request that was not prepared");
      const beganMs = performance.now();
      let length = 0;
      const { status, head } = await exchange(
        connection,
        () => [request],
        () => {
          length = 0;
          return (part) => {
            part.copy(answered, length);
            length += part.length;
          };
        },
      );
      tookMs.push(performance.now() - beganMs);
      if (status !== 200) throw new Error(`${method} returned ${status}: ${head} ${answered.toString()}`);
      const expected = isPut ? 0 : bytes;
      const isRight = length === expected && (isPut || contentOf(indexOf(i % requests.length), bytes).equals(answered));
      if (!isRight) throw new Error(`${method} of object ${indexOf(i)} returned ${length} wrong bytes`);
    }
  };
  const next = endpoints.map((_, lane) => lane);
  /** The next request for the node of this connection. */
  const takeNext = (lane: number): number => {
    const taken = next[lane] ?? 0;
    next[lane] = taken + endpoints.length;
    return taken;
  };
  return async () => {
    const beganMs = performance.now();
    await Promise.all(connections.map((connection, i) => client(connection, i % endpoints.length)));
    const ms = performance.now() - beganMs;
    for (const connection of connections) connection.close();
    return { ms, p50Ms: percentile(tookMs, 0.5), p99Ms: percentile(tookMs, 0.99), text: "" };
  };
}

function* blocks(bytes: number): Generator<Uint8Array> {
  for (let at = 0; at < bytes; at += block.length) yield block.subarray(0, bytes - at);
}

async function prepareLarge(job: LargeObject): Promise<() => Promise<S3Measure>> {
  const { endpoints, bucket, name, method, bytes, isDigested } = job;
  const isPut = method === "PUT";
  const host = endpoints[0] ?? "";
  const digest = createHash("sha256");
  if (isPut && isDigested) for (const part of blocks(bytes)) digest.update(part);
  const payload = isPut && !isDigested ? UNSIGNED : digest.digest("hex");
  const path = `/${bucket}/${name}`;
  const head = Buffer.from(new S3Signer(job.key).head({ method, host, path, bodyBytes: bytes, payload }));
  const connection = await HttpConnection.open(host);
  function* parts(): Generator<Uint8Array> {
    yield head;
    if (isPut) yield* blocks(bytes);
  }
  return async () => {
    const beganMs = performance.now();
    let at = 0;
    let error = "";
    const answer = await exchange(connection, parts, () => {
      at = 0;
      error = "";
      return (part) => {
        if (isPut) error += part.toString();
        else if (!isBlock(part, at)) error ||= `Wrong bytes behind ${at}`;
        at += part.length;
      };
    });
    const ms = performance.now() - beganMs;
    connection.close();
    if (answer.status !== 200 || error !== "" || at !== (isPut ? 0 : bytes)) {
      throw new Error(`${method} of ${bytes} bytes returned ${answer.status} with ${at} bytes: ${error}`);
    }
    return { ms, p50Ms: ms, p99Ms: ms, text: "" };
  };
}

/** Whether a part of a large object, which begins at `offset`, is what was written. */
function isBlock(part: Buffer, offset: number): boolean {
  for (let at = 0; at < part.length;) {
    const from = (offset + at) % block.length;
    const length = Math.min(part.length - at, block.length - from);
    if (block.compare(part, at, at + length, from, from + length) !== 0) return false;
    at += length;
  }
  return true;
}

async function prepareText({ endpoints, bucket, key, method, query }: TextRequest): Promise<() => Promise<S3Measure>> {
  const host = endpoints[0] ?? "";
  const connection = await HttpConnection.open(host);
  const request = { method, host, path: `/${bucket}`, query, bodyBytes: 0, payload: EMPTY_SHA256 };
  const head = Buffer.from(new S3Signer(key).head(request));
  return async () => {
    const beganMs = performance.now();
    let parts: Buffer[] = [];
    const { status } = await exchange(
      connection,
      () => [head],
      () => {
        parts = [];
        return (part) => parts.push(part);
      },
    );
    const ms = performance.now() - beganMs;
    const text = Buffer.concat(parts).toString();
    connection.close();
    if (status !== 200) throw new Error(`${method} /${bucket} returned ${status}: ${text}`);
    return { ms, p50Ms: ms, p99Ms: ms, text };
  };
}

function prepareWriters({ folder, name, writers, bytes, isDigested }: PlainWriters): () => Promise<S3Measure> {
  const chunk = Buffer.concat(Array.from({ length: CHUNK_BYTES / block.length }, () => block));
  const write = async (index: number): Promise<void> => {
    await using file = await open(join(folder, `${name}-${index}`), "w");
    const md5 = isDigested && index === 0 ? createHash("md5") : undefined;
    for (let at = 0; at < bytes; at += chunk.length) {
      const part = chunk.subarray(0, bytes - at);
      const writing = file.write(part);
      md5?.update(part);
      await writing;
    }
    await file.datasync();
  };
  return async () => {
    const beganMs = performance.now();
    await Promise.all(Array.from({ length: writers }, (_, index) => write(index)));
    const ms = performance.now() - beganMs;
    return { ms, p50Ms: ms, p99Ms: ms, text: "" };
  };
}

const report = (message: S3Report): unknown => process.send?.(message);
const failed = (error: unknown): unknown =>
  report({ type: "failed", message: error instanceof Error ? error.message : String(error) });

let run: (() => Promise<S3Measure>) | undefined;
process.on("message", (message: S3Job | "go") => {
  if (message !== "go") {
    prepare(message).then((prepared) => {
      run = prepared;
      report({ type: "prepared" });
    }, failed);
    return;
  }
  repeated = 0;
  run?.().then((measure) => report({ type: "done", measure, repeated }), failed);
});
process.on("disconnect", () => process.exit(0)); // the benchmark has ended
