import { expect, test } from "vitest";
import { BufferPool } from "../../base/buffer-pool.ts";
import { concatBytes } from "../../base/bytes.ts";
import { nodeId } from "../../base/ids.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { STREAM_WINDOW_BYTES } from "../../config/limits.ts";
import { BodyBuffers } from "../../fs/contents/body-buffers.ts";
import type { StreamHandler } from "../../group/peers/peers.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import { StreamReader } from "../../group/streams/stream-reader.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { prefixBytes, SECTOR_BYTES } from "../../storage/blobs/blob-format.ts";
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

test("blob-server/sector-aligned: a large blob is one part, whose memory is reused only after its put has ended", async () => {
  const puts: { readonly parts: readonly Uint8Array[]; readonly end: () => void }[] = [];
  const put = ({ parts }: NewBlob): Promise<void> => new Promise((end) => puts.push({ parts, end }));
  let receive: StreamHandler | undefined;
  const calls = { handle: () => undefined, onStream: (_: StreamKind, handler: StreamHandler) => (receive = handler) };
  const bodyBytes = 8 * 2 ** 20;
  const pool = new BufferPool({ bufferBytes: 2 * bodyBytes, maxIdle: 3 });
  const largeBodies = { take: () => pool.acquire(2 * bodyBytes), release: (bytes: Uint8Array) => pool.release(bytes) };
  const local = { memory: new Semaphore(3 * bodyBytes), largeBodies, put };
  serveBlobs({ calls, local } as unknown as BlobServerOptions); // all that a stream needs
  const send = async (id: number): Promise<void> => {
    const header = streamHeader.encode({ id: { session: 1, counter: id }, slot: 0, replaces: false, bodyBytes });
    const ignore = (): void => undefined;
    const port = { credit: ignore, complete: ignore, abort: ignore };
    const reader = new StreamReader({ id, kind: StreamKind.blobs, header }, port);
    receive?.(nodeId(2), reader);
    reader.grantCredit();
    await settle();
    const frame = new Uint8Array(64 * 1024).fill(id);
    for (let sent = 0; sent < bodyBytes; sent += frame.length) reader.receive(frame);
    reader.ended({ type: "broken", reason: "the cable was cut" });
  };
  const contents = (): unknown => puts.map(({ parts }) => parts.map((part) => [part[0], part.at(-1)]));

  await send(1);
  await send(2);
  expect(contents()).toEqual([[[1, 1]], [[2, 2]]]);
  expect(puts[0]?.parts[0]?.byteOffset).toBe(prefixBytes(bodyBytes) % SECTOR_BYTES);
  puts[0]?.end();
  await settle();
  await send(3);
  expect(contents()).toEqual([[[3, 3]], [[2, 2]], [[3, 3]]]);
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
