/**
 * grpc/decompress-in-turn. Two kilobytes of gzip can hold the largest message, and need no credentials. So compressed
 *     messages of all connections share one lane, which bounds their bytes in each event-loop iteration. While they
 *     wait, they count as incomplete messages.
 */
import type { Steps } from "../../base/slices.ts";
import { type ConnectionEnvironment, rejectionOf } from "./call-environment.ts";
import { handlerFailure } from "./handler-failure.ts";
import { type Decompressed, decompressMessage, type Encoding } from "./message.ts";

/** The fixed cost of a message in the lane's units, and in the bytes of the budget. */
const MESSAGE_UNITS = 4_096;
const MESSAGE_BYTES = 512;

/** Calls `done` once, unless the call has ended by its turn. That is synchronous if the lane is free. */
export function decompressInTurn(
  connection: ConnectionEnvironment,
  { path, encoding }: { readonly path: string; readonly encoding: Encoding },
  compressed: Uint8Array,
  isEnded: () => boolean,
  done: (result: Decompressed) => void,
): void {
  const { server, budget } = connection;
  const { decompression: lane, messageBytesMax, observer } = server;
  const held = MESSAGE_BYTES + compressed.length;
  if (!budget.tryAcquire(held)) return done({ type: "rejected", status: rejectionOf(connection, "pending") });
  const bytes = new Uint8Array(compressed); // a view would retain all of the socket's buffer
  // oxlint-disable-next-line require-yield -- one message is one slice
  function* steps(): Steps<Decompressed | undefined> {
    if (isEnded()) return undefined;
    const result = decompressMessage({ type: "message", compressed: true, bytes }, encoding, messageBytesMax);
    lane.meter.spend(MESSAGE_UNITS + (result.type === "bytes" ? result.bytes.length : messageBytesMax));
    return result;
  }
  lane.run("grpc-decompression", steps(), (end) => {
    budget.release(held);
    if (end.type === "failed") done({ type: "rejected", status: handlerFailure(observer, path, end.error) });
    else if (end.value !== undefined) done(end.value);
  });
}
