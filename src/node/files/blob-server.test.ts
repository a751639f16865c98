import { expect, test } from "vitest";
import { concatBytes } from "../../base/bytes.ts";
import { nodeId } from "../../base/ids.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import { BodyBuffers } from "../../fs/contents/body-buffers.ts";
import type { StreamHandler } from "../../group/peers/peers.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import { StreamReader } from "../../group/streams/stream-reader.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import type { NewBlob } from "../../storage/blobs/blob-store.ts";
import { type BlobServerOptions, serveBlobs } from "./blob-server.ts";
import { streamHeader } from "./blob-wire.ts";

test("blob-server/memory-reserved, blob-server/cold-replica: bytes that come before there is memory for their blob are copied, and the blob is stored as a cold one", async () => {
  const memory = new Semaphore(4);
  const stored: unknown[] = [];
  const put = async ({ parts, isCold }: NewBlob): Promise<void> => void stored.push([...concatBytes(parts)], isCold);
  let receive: StreamHandler | undefined;
  const calls = { handle: () => undefined, onStream: (_: StreamKind, handler: StreamHandler) => (receive = handler) };
  // All that a stream needs
  serveBlobs({ calls, local: { memory, bodies: new BodyBuffers(), put } } as unknown as BlobServerOptions);
  await memory.acquire(4);

  const header = streamHeader.encode({ id: { session: 1, counter: 1 }, slot: 0, replaces: false, bodyBytes: 4 });
  const ignore = (): void => undefined;
  const reader = new StreamReader(
    { id: 1, kind: StreamKind.blobs, header },
    { credit: ignore, complete: ignore, abort: ignore },
  );
  receive?.(nodeId(2), reader);
  reader.grantCredit();
  const lent = new Uint8Array(2);
  for (const byte of [1, 2]) reader.receive(lent.fill(byte));
  lent.fill(0);
  await settle();
  expect(stored).toEqual([]);
  memory.release(4);
  await settle();
  expect(stored).toEqual([[1, 1, 2, 2], true]);
});

test("a sender gets credit four times in a window, never runs out of it, and is done only after the sync", async () => {
  const synced = Promise.withResolvers<void>();
  let receive: StreamHandler | undefined;
  const calls = { handle: () => undefined, onStream: (_: StreamKind, handler: StreamHandler) => (receive = handler) };
  const bodyBytes = 2 * STREAM_WINDOW_BYTES;
  const local = { memory: new Semaphore(bodyBytes), bodies: new BodyBuffers(), put: () => synced.promise };
  serveBlobs({ calls, local } as unknown as BlobServerOptions); // all that a stream needs

  const header = streamHeader.encode({ id: { session: 1, counter: 1 }, slot: 0, replaces: false, bodyBytes });
  const events: string[] = [];
  const record = (event: string) => (): void => void events.push(event);
  const port = { credit: record("credit"), complete: record("complete"), abort: record("abort") };
  const reader = new StreamReader({ id: 1, kind: StreamKind.blobs, header }, port);
  receive?.(nodeId(2), reader);
  reader.grantCredit();
  await settle();
  const frame = new Uint8Array(64 * 1024);
  for (let sent = 0; sent < bodyBytes; sent += frame.length) reader.receive(frame); // throws without credit
  reader.receiveEnd();
  await settle();
  expect(events).toEqual(Array.from({ length: 8 }, () => "credit"));
  synced.resolve();
  await settle();
  expect(events.slice(8)).toEqual(["complete"]);
});
