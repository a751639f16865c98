/** The thread of `body-digests.ts`. It imports little, because it is loaded when the first large body arrives. */
import { parentPort } from "node:worker_threads";
import { nodeKernels } from "../../host/node-kernels.ts";
import type { Digest } from "../../ports/kernels.ts";
import { S3Error, type S3ErrorCode } from "../../wire/aws/s3-error.ts";
import { SignatureVerifier } from "../../wire/aws/signature.ts";
import { type BodyAlgorithm, startDigest } from "./checksums.ts";
import { ChunkedBody, type ChunkSigner } from "./chunked-body.ts";

/** The parameters for verifying a body in signed chunks. */
export interface SignedChunks extends Pick<ChunkSigner, "claim" | "secret"> {
  readonly trailers: boolean;
}

/** A request about one body, which is identified by a number. Requests arrive in order. */
export type DigestRequest =
  | {
      readonly type: "begin";
      readonly body: number;
      readonly algorithms: readonly BodyAlgorithm[];
      readonly chunks: SignedChunks | undefined;
    }
  /** The next bytes. They are not modified until the reply. */
  | { readonly type: "bytes"; readonly body: number; readonly bytes: Uint8Array }
  | { readonly type: "digest" | "abandon"; readonly body: number };

export type DigestReply =
  | { readonly type: "used"; readonly body: number }
  /** The body's chunks are invalid. No further reply about it follows. */
  | { readonly type: "rejected"; readonly body: number; readonly code: S3ErrorCode; readonly message: string }
  /** In the order of the algorithms. */
  | { readonly type: "digests"; readonly body: number; readonly digests: readonly Uint8Array[] };

interface Body {
  readonly digests: readonly Digest[];
  readonly chunks: ChunkedBody | undefined;
}

const bodies = new Map<number, Body>();
const verifier = new SignatureVerifier(nodeKernels);

function begin(algorithms: readonly BodyAlgorithm[], chunks: SignedChunks | undefined): Body {
  const digests = algorithms.map((algorithm) => startDigest(nodeKernels, algorithm));
  if (chunks === undefined) return { digests, chunks };
  const { claim, secret, trailers } = chunks;
  return {
    digests,
    chunks: new ChunkedBody(nodeKernels, { signed: true, signer: { verifier, claim, secret }, trailers }),
  };
}

function handle(request: DigestRequest): DigestReply | undefined {
  const { type, body } = request;
  if (type === "begin") return void bodies.set(body, begin(request.algorithms, request.chunks));
  const known = bodies.get(body);
  if (known === undefined) return undefined; // it was rejected
  const { digests, chunks } = known;
  try {
    if (type === "bytes") {
      for (const part of chunks?.push(request.bytes) ?? [request.bytes]) {
        for (const digest of digests) digest.update(part);
      }
      return { type: "used", body };
    }
    bodies.delete(body);
    if (type === "abandon") return undefined;
    chunks?.end();
    return { type: "digests", body, digests: digests.map((digest) => new Uint8Array(digest.digest())) };
  } catch (error) {
    if (!(error instanceof S3Error)) throw error;
    bodies.delete(body);
    return { type: "rejected", body, code: error.code, message: error.message };
  }
}

parentPort?.on("message", (request: DigestRequest) => {
  const reply = handle(request);
  if (reply !== undefined) parentPort?.postMessage(reply);
});
