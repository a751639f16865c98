/** Reads a request body. The limit is checked against the declared length, then before each chunk is buffered. */

import type { IncomingMessage } from "node:http";
import { ByteWriter } from "../../base/bytes.ts";
import { freeChunk } from "../../base/exclusive-memory.ts";
import type { Account } from "../../base/ledger.ts";
import { type ClientBudget, SMALL_REQUEST_BYTES } from "../client-budget.ts";

export type Body =
  | { readonly type: "complete"; readonly bytes: Uint8Array }
  | { readonly type: "too-large" }
  | { readonly type: "over-budget" }
  /** The client closed the connection. */
  | { readonly type: "aborted" };

/** Smaller chunks are joined. Each costs hundreds of bytes that no budget counts, and a client chooses their size. */
const CHUNK_BYTES_MIN = 4_096;

export interface BodyLimits {
  readonly bytesMax: number;
  readonly budget: Pick<ClientBudget, "pending" | "time">;
  readonly account: Account;
}

/** Calls `done` once, for a complete body in the account's turn. Until then the buffered bytes are charged. */
export function readBody(
  request: IncomingMessage,
  { bytesMax, budget: { pending, time }, account }: BodyLimits,
  done: (body: Body) => void,
): void {
  const declared = Number(request.headers["content-length"] ?? 0);
  if (declared > bytesMax) {
    done({ type: "too-large" });
    return;
  }
  const chunks: Uint8Array[] = [];
  /** The small chunks that follow `chunks`. */
  let tail: ByteWriter | undefined;
  let bytes = 0;
  let charged = 0;
  let isComplete = false;
  let settled = false;
  const settle = (body: Body): void => {
    if (settled) return;
    settled = true;
    if (charged > 0) pending.release(account, charged);
    request.off("data", onData);
    done(body);
  };
  const endTail = (): void => {
    if (tail !== undefined) chunks.push(tail.finish().slice());
    tail = undefined;
  };
  const onData = (chunk: Buffer): void => {
    if (bytes + chunk.length > bytesMax) {
      settle({ type: "too-large" });
      return;
    }
    bytes += chunk.length;
    if (bytes > SMALL_REQUEST_BYTES) {
      if (!pending.tryAcquire(account, bytes - charged)) return settle({ type: "over-budget" });
      charged = bytes;
    }
    if (tail === undefined && (chunks.length === 0 || chunk.length >= CHUNK_BYTES_MIN)) chunks.push(chunk);
    else if ((tail ??= new ByteWriter()).raw(chunk).length >= CHUNK_BYTES_MIN) endTail();
  };
  request.on("data", onData);
  request.once("end", () => {
    if (settled) return;
    isComplete = true;
    endTail();
    const joined = Buffer.concat(chunks);
    for (const chunk of chunks) freeChunk(chunk); // left to the garbage collector, they cause full collections
    time.inTurn(account, () => settle({ type: "complete", bytes: joined }));
  });
  const abort = (): void => (isComplete ? undefined : settle({ type: "aborted" }));
  request.once("error", abort).once("close", abort);
}
