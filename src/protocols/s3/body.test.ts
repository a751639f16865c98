/** Bodies whose parts are only lent, as `http-body.ts` lends them. */
import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { SignatureVerifier, scopeOf } from "../../wire/aws/signature.ts";
import { receiveBody, receiveText } from "./body.ts";
import type { ChunkSigner } from "./chunked-body.ts";
import type { ByteSource } from "./s3-request.ts";

const PAYLOAD = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const CHUNK_BYTES = 65_536;
const signer: ChunkSigner = {
  verifier: new SignatureVerifier(nodeKernels),
  secret: "secret",
  claim: {
    accessKeyId: "key",
    day: "20130524",
    region: "us-east-1",
    time: "20130524T000000Z",
    signedHeaders: [],
    signature: "0".repeat(64),
    payload: PAYLOAD,
  },
};

const hex = (algorithm: string, bytes: Uint8Array | string): string =>
  createHash(algorithm).update(bytes).digest("hex");

function inSignedChunks(content: Buffer): Buffer {
  const { verifier, claim, secret } = signer;
  const parts: Buffer[] = [];
  let previous = claim.signature;
  for (let at = 0; at <= content.length; at += CHUNK_BYTES) {
    const chunk = content.subarray(at, at + CHUNK_BYTES); // the last one is empty
    const text = [
      "AWS4-HMAC-SHA256-PAYLOAD",
      claim.time,
      scopeOf(claim),
      previous,
      hex("sha256", ""),
      hex("sha256", chunk),
    ];
    previous = verifier.sign(claim, secret, text.join("\n"));
    parts.push(Buffer.from(`${chunk.length.toString(16)};chunk-signature=${previous}\r\n`), chunk, Buffer.from("\r\n"));
  }
  return Buffer.concat(parts);
}

/** Each part is overwritten when the next one is asked for. */
function lending(bytes: Buffer, partBytes: number): ByteSource {
  const memory = Buffer.alloc(partBytes);
  let at = 0;
  return {
    next: async () => {
      const length = at < bytes.length ? bytes.copy(memory.fill(0xff), 0, at) : 0;
      at += length;
      if (length === 0) memory.fill(0xff);
      return length === 0 ? undefined : memory.subarray(0, length);
    },
  };
}

describe.each([
  ["the node's own thread", 2],
  ["s3-digest/signed-chunks: the thread of digests", 40],
])("signed chunks on %s", (_, chunks) => {
  const content = Buffer.alloc(chunks * CHUNK_BYTES, "0123456789a");
  const sent = inSignedChunks(content);
  const receive = async (bytes: Buffer): Promise<readonly string[]> => {
    const headers = { "x-amz-content-sha256": PAYLOAD, "x-amz-decoded-content-length": String(content.length) };
    const stored = createHash("md5");
    const body = lending(bytes, CHUNK_BYTES + 120); // so lines are cut too
    const options = { bytesMax: content.length };
    const { md5 } = await receiveBody(
      nodeKernels,
      { headers, body, signer },
      options,
      (part) => void stored.update(part),
    );
    return [md5, stored.digest("hex")];
  };

  test("give their content and its digest", async () => {
    expect(await receive(sent)).toEqual([hex("md5", content), hex("md5", content)]);
  });

  test.each([
    ["the first chunk", 1_000],
    ["the last chunk", sent.length - 1_000],
    ["the last signature", sent.length - 10],
  ])("are rejected with another byte in %s", async (_where, at) => {
    const changed = Buffer.from(sent);
    changed[at] = sent[at] === 0x30 ? 0x31 : 0x30;
    await expect(receive(changed)).rejects.toMatchObject({ code: "SignatureDoesNotMatch" });
  });
});

test("a string and its digest are built from copies of the parts, and the string has no byte order mark", async () => {
  const text = "a text that comes in several parts";
  const body = Buffer.from(`\ufeff${text}`);
  const headers = { "content-length": String(body.length), "x-amz-content-sha256": hex("sha256", body.toString()) };
  const request = { headers, body: lending(body, 5), signer: undefined };
  expect(await receiveText(nodeKernels, request, 100)).toBe(text);
});
