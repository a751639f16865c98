import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { nodeKernels } from "../../host/node-kernels.ts";
import { SignatureVerifier } from "../../wire/aws/signature.ts";
import { ChunkedBody, type ChunkSigner } from "./chunked-body.ts";

/** The example of the Amazon S3 API reference: 65 KiB of the letter a, in chunks of 64 KiB and 1 KiB. */
const signer: ChunkSigner = {
  verifier: new SignatureVerifier(nodeKernels),
  secret: "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
  claim: {
    accessKeyId: "AKIAIOSFODNN7EXAMPLE",
    day: "20130524",
    region: "us-east-1",
    time: "20130524T000000Z",
    signedHeaders: [],
    signature: "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9",
    payload: "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
  },
};
const signed = Buffer.from(
  [
    "10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648",
    "a".repeat(65_536),
    "400;chunk-signature=0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497",
    "a".repeat(1_024),
    "0;chunk-signature=b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9",
    "",
    "",
  ].join("\r\n"),
);
const unsigned = Buffer.from("5\r\nhello\r\n6\r\n world\r\n0\r\nX-Amz-Checksum-CRC32: DUoRhQ==\r\n\r\n");

function read(body: Uint8Array, cuts: readonly number[], chunked: ChunkedBody): string {
  const content: Uint8Array[] = [];
  let from = 0;
  for (const to of [...cuts].sort((a, b) => a - b)) {
    const part = Uint8Array.from(body.subarray(from, to)); // its buffer is reused, as that of a socket
    content.push(...chunked.push(part).map((view) => view.slice()));
    part.fill(0xff);
    from = to;
  }
  content.push(...chunked.push(body.subarray(from)));
  return Buffer.concat(content).toString();
}

const codeOf = (work: () => unknown): string | undefined => {
  try {
    work();
    return undefined;
  } catch (error) {
    return (error as { readonly code: string }).code; // an S3 error
  }
};

describe("a signed body", () => {
  const open = (): ChunkedBody => new ChunkedBody(nodeKernels, { signed: true, signer, trailers: false });
  const cut = fc.oneof(fc.nat({ max: 200 }), fc.integer({ min: 65_500, max: signed.length }));

  test("gives its content, wherever it is cut", async () => {
    await fc.assert(
      fc.property(fc.array(cut, { maxLength: 60, size: "max" }), (cuts) => {
        const chunked = open();
        expect(read(signed, cuts, chunked)).toBe("a".repeat(66_560));
        expect(chunked.end()).toEqual(new Map());
      }),
      { numRuns: 60, seed: 3 },
    );
  });

  test("s3-chunks/signature-chain: is rejected if one bit is changed, in the content, a size or a signature", () => {
    for (const at of [0, 3, 5, 30, 86, 90, 40_000, 65_625, 65_630, 65_720, 66_000, 66_760, signed.length - 60]) {
      const changed = Buffer.from(signed);
      changed[at] = (changed[at] ?? 0) ^ 1;
      const chunked = open();
      expect(
        codeOf(() => [read(changed, [], chunked), chunked.end()]),
        `at ${at}`,
      ).toMatch(/SignatureDoesNotMatch|InvalidRequest|IncompleteBody/);
    }
  });

  test("is incomplete without its last chunk, and rejected with more behind it", () => {
    const short = open();
    read(signed.subarray(0, -90), [], short);
    expect(codeOf(() => short.end())).toBe("IncompleteBody");
    expect(codeOf(() => read(Buffer.concat([signed, Buffer.from("x")]), [], open()))).toBe("InvalidRequest");
  });
});

describe("an unsigned body with trailers", () => {
  const open = (trailers = true): ChunkedBody =>
    new ChunkedBody(nodeKernels, { signed: false, signer: undefined, trailers });

  test("gives its content and the trailers, cut at every place", () => {
    for (let at = 0; at <= unsigned.length; at++) {
      const chunked = open();
      expect(read(unsigned, [at], chunked)).toBe("hello world");
      expect(chunked.end()).toEqual(new Map([["x-amz-checksum-crc32", "DUoRhQ=="]]));
    }
  });

  test.each([
    ["trailers that were not announced", unsigned.toString(), "MalformedTrailerError", false],
    ["a trailer without a value", "0\r\nnonsense\r\n\r\n", "MalformedTrailerError", true],
    ["no size", "hello\r\n", "InvalidRequest", true],
    ["a negative size", "-5\r\nhello\r\n", "InvalidRequest", true],
    ["a signature", `5;chunk-signature=${"0".repeat(64)}\r\nhello\r\n`, "InvalidRequest", true],
    ["a chunk that is longer than its size", "4\r\nhello\r\n0\r\n\r\n", "InvalidRequest", true],
    ["lines that end with LF alone", "5\nhello\n", "InvalidRequest", true],
    ["s3-chunks/line-limit: an endless line", "1".repeat(10_000), "InvalidRequest", true],
    [
      "s3-chunks/line-limit: endless trailers",
      `0\r\n${Array.from({ length: 20 }, (_, i) => `a${i}:b\r\n`).join("")}`,
      "MalformedTrailerError",
      true,
    ],
  ])("is rejected with %s", (_, body, code, trailers) => {
    expect(codeOf(() => open(trailers).push(Buffer.from(body)))).toBe(code);
  });
});
