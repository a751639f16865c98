/** Bodies on their way: what is read when, and what the other side sees when something breaks. */
import { connect } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { rawCall, S3Rig } from "../testing/s3-rig.ts";
import { receiveBody } from "./body.ts";

const MIB = 1024 ** 2;
let rig: S3Rig;

beforeAll(async () => {
  rig = await S3Rig.open();
  await rawCall(rig.endpoint, { method: "PUT", path: "/photos", key: rig.admin });
  const content = {
    type: "blobs",
    byteCount: 1_000 * MIB,
    extents: [{ session: 1, first: 1, byteCount: 1_000 * MIB }],
  } as const;
  await rig.store.put({
    bucket: "photos",
    key: "large",
    content,
    etag: "x",
    headers: {},
    metadata: {},
    tags: {},
    acl: "public-read",
  });
});

afterAll(() => rig.close());

/** Replaces how contents are read. */
function readWith(read: (from: number, to: number) => AsyncIterable<Uint8Array>): void {
  rig.contents.read = (_, from, to) => read(from, to) as AsyncGenerator<Uint8Array, void, undefined>;
}

describe("a large response", () => {
  test("s3-http/backpressure: is read no faster than the client takes it, and no further when it goes", async () => {
    let [pieces, isOver] = [0, false];
    readWith(async function* () {
      try {
        for (; pieces < 1_000; pieces++) yield new Uint8Array(MIB);
      } finally {
        isOver = true;
      }
    });
    const [host = "", port] = rig.server.address.split(":");
    const socket = connect({ host, port: Number(port) });
    socket.write("GET /photos/large HTTP/1.1\r\nhost: localhost\r\n\r\n");
    await new Promise((resolve) => socket.once("readable", resolve)); // it never reads further
    for (let before = -1; before !== pieces;) {
      before = pieces;
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    expect(pieces).toBeLessThan(100);
    socket.destroy();
    await expect.poll(() => isOver).toBe(true);
  });

  test("s3-http/abort-on-failure: that cannot be read to its end is cut, and never looks whole", async () => {
    readWith(async function* () {
      yield await Promise.resolve(new Uint8Array(MIB));
      throw new Error("no copy is intact");
    });
    await expect(rawCall(rig.endpoint, { path: "/photos/large" })).rejects.toThrow(/aborted|hang up|ECONNRESET/);
    expect(rig.events).toContainEqual(
      expect.objectContaining({ type: "response-aborted", message: "no copy is intact" }),
    );
  });

  test.each([
    ["a short request", {}],
    ["node:http", { "transfer-encoding": "chunked" }],
  ])("s3-http/abort-on-failure: whose first bytes cannot be read is an error response, for %s", async (_, headers) => {
    const next = (): Promise<never> => Promise.reject(new AlthingError("NOT_FOUND", "no node has the blob"));
    readWith(() => ({ [Symbol.asyncIterator]: () => ({ next }) }));
    const response = await rawCall(rig.endpoint, { path: "/photos/large", headers });
    expect([response.status, response.code, response.headers.etag]).toEqual([500, "InternalError", undefined]);
  });
});

test("s3/authorize-before-body: an unauthorized body is not requested", async () => {
  const headers = { "content-length": "5", expect: "100-continue" };
  const answer = await rawCall(rig.endpoint, { method: "PUT", path: "/photos/a", headers });
  expect([answer.code, answer.headers.connection]).toEqual(["AccessDenied", "close"]);
});

test("s3-body/one-part-in-memory: the next part of a body is read when the last one is taken", async () => {
  let [read, taken] = [0, 0];
  const body = {
    next: () => {
      expect(read).toBe(taken);
      return Promise.resolve(read++ < 20 ? new Uint8Array(10) : undefined);
    },
  };
  const request = { headers: { "content-length": "200" }, body, signer: undefined };
  await receiveBody(nodeKernels, request, { bytesMax: 1_000 }, async () => {
    await new Promise((resolve) => setImmediate(resolve));
    taken++;
  });
  expect(taken).toBe(20);
});
