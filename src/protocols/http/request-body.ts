/** Reads a request body. The limit is checked against the declared length, then before each chunk is buffered. */
import type { IncomingMessage } from "node:http";
import type { ByteBudget } from "../../base/byte-budget.ts";
import { ByteWriter } from "../../base/bytes.ts";
import { freeChunk } from "../../base/exclusive-memory.ts";

export type Body =
  | { readonly type: "complete"; readonly bytes: Uint8Array }
  | { readonly type: "too-large" }
  | { readonly type: "over-budget" }
  /** The client closed the connection. */
  | { readonly type: "aborted" };

/** Smaller chunks are joined. Each costs hundreds of bytes that no budget counts, and a client chooses their size. */
const CHUNK_BYTES_MIN = 4_096;

/** Calls `done` once. Until then the buffered bytes are charged to `budget`. */
export function readBody(
  request: IncomingMessage,
  options: { readonly bytesMax: number; readonly budget: ByteBudget },
  done: (body: Body) => void,
): void {
  const declared = Number(request.headers["content-length"] ?? 0);
  if (declared > options.bytesMax) {
    done({ type: "too-large" });
    return;
  }
  const chunks: Uint8Array[] = [];
  /** The small chunks that follow `chunks`. */
  let tail: ByteWriter | undefined;
  let bytes = 0;
  let settled = false;
  const settle = (body: Body): void => {
    if (settled) return;
    settled = true;
    options.budget.release(bytes);
    request.off("data", onData);
    done(body);
  };
  const endTail = (): void => {
    if (tail !== undefined) chunks.push(tail.finish().slice());
    tail = undefined;
  };
  const onData = (chunk: Buffer): void => {
    if (bytes + chunk.length > options.bytesMax) {
      settle({ type: "too-large" });
      return;
    }
    if (!options.budget.tryAcquire(chunk.length)) {
      settle({ type: "over-budget" });
      return;
    }
    bytes += chunk.length;
    if (tail === undefined && (chunks.length === 0 || chunk.length >= CHUNK_BYTES_MIN)) chunks.push(chunk);
    else if ((tail ??= new ByteWriter()).raw(chunk).length >= CHUNK_BYTES_MIN) endTail();
  };
  request.on("data", onData);
  request.once("end", () => {
    endTail();
    const joined = Buffer.concat(chunks);
    for (const chunk of chunks) freeChunk(chunk); // left to the garbage collector, they cause full collections
    settle({ type: "complete", bytes: joined });
  });
  request.once("error", () => settle({ type: "aborted" }));
  request.once("close", () => settle({ type: "aborted" }));
}
