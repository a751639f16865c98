/** A client without credentials chooses the size of a body's chunks. Small ones must not multiply its cost. */

import { EventEmitter } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { expect, onTestFinished, test, vi } from "vitest";
import { userAccount } from "../base/ledger.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { JsonSplitter } from "./etcd/json-text.ts";
import { type Body, readBody } from "./http/request-body.ts";
import { MessageReader } from "./pg/client-messages.ts";
import { receiveText } from "./s3/body.ts";
import { FormBody } from "./s3/form-body.ts";
import { HttpBody } from "./s3/http-body.ts";
import { testBudget } from "./testing/test-budget.ts";
import { usedBytes } from "./testing/used-bytes.ts";

const TEXT = "0123456789é".repeat(20_000);
const BYTES = Buffer.from(TEXT);
const USED_BYTES_MAX = 20 * BYTES.length;
const byteAt = (at: number): Buffer => Buffer.from(BYTES.subarray(at, at + 1));

test("a request body", async () => {
  const request = Object.assign(new EventEmitter(), { headers: {} }) as IncomingMessage; // it uses nothing else
  const { promise, resolve } = Promise.withResolvers<Body>();
  const before = await usedBytes();
  readBody(request, { bytesMax: 3 * BYTES.length, ...testBudget(), account: userAccount("user") }, resolve);
  for (let at = 0; at < BYTES.length; at++) request.emit("data", byteAt(at));
  expect((await usedBytes()) - before).toBeLessThan(USED_BYTES_MAX);
  for (const text of [TEXT, TEXT.slice(0, -5), "e", "nd"]) request.emit("data", Buffer.from(text));
  request.emit("end");
  const body = await promise;
  expect(body.type === "complete" && Buffer.from(body.bytes).toString()).toBe(`${TEXT}${TEXT}${TEXT.slice(0, -5)}end`);
});

test("a value in a stream of etcd's JSON gateway", async () => {
  const splitter = new JsonSplitter(BYTES.length);
  const before = await usedBytes();
  for (let at = 0; at < BYTES.length; at++) splitter.push(byteAt(at));
  expect((await usedBytes()) - before).toBeLessThan(USED_BYTES_MAX);
  expect(splitter.finish()).toBe(TEXT);
});

test("a document of S3", async () => {
  const before = await usedBytes();
  let at = 0;
  const next = async (): Promise<Uint8Array | undefined> => {
    if (at < BYTES.length) return byteAt(at++);
    expect((await usedBytes()) - before).toBeLessThan(USED_BYTES_MAX);
    return undefined;
  };
  const request = { headers: { "transfer-encoding": "chunked" }, body: { next }, signer: undefined };
  expect(await receiveText(nodeKernels, request, BYTES.length)).toBe(TEXT);
});

test("the fields of a form are searched in linear time", async () => {
  const value = "a".repeat(5_000);
  const field = (name: string): string => `--x\r\ncontent-disposition: form-data; name=${name}\r\n\r\n`;
  const bytes = Buffer.from(`${field("key")}${value}\r\n${field("file")}`);
  let at = 0;
  const form = new FormBody({ next: async () => bytes.subarray(at, ++at) }, "multipart/form-data; boundary=x");
  const search = vi.spyOn(Buffer.prototype as Buffer, "indexOf"); // the library declares it as `any`
  onTestFinished(() => search.mockRestore());
  expect((await form.fields()).get("key")).toBe(value);
  const searched = search.mock.calls.map(
    ([, from], i) => (search.mock.contexts[i] as Buffer).length - Number(from ?? 0),
  );
  expect(searched.reduce((sum, count) => sum + count, 0)).toBeLessThan(10 * bytes.length);
});

test("the body of an S3 request is paused after a few hundred chunks", async () => {
  const stream = Object.assign(new Readable({ read: () => undefined }), { headers: {} });
  const body = new HttpBody(stream as IncomingMessage, {} as ServerResponse, 60_000); // it uses nothing else
  const first = body.next();
  await new Promise((resolve) => setImmediate(resolve));
  for (let at = 0; at < 10_000; at++) stream.push(byteAt(at));
  const parts = [Buffer.from((await first) ?? [])];
  expect(stream.readableLength).toBeGreaterThan(9_000);
  for (let length = 1; length < 10_000; length += parts.at(-1)?.length ?? 0)
    parts.push(Buffer.from((await body.next()) ?? []));
  expect(Buffer.concat(parts)).toEqual(BYTES.subarray(0, 10_000));
});

test("a message of PostgreSQL before authentication", async () => {
  const password = "x".repeat(9_000);
  const message = Buffer.from(`p\0\0\0\0${password}`);
  message.writeUInt32BE(message.length - 1, 1);
  const readers = Array.from({ length: 20 }, () => new MessageReader());
  const before = await usedBytes();
  for (const reader of readers) for (const byte of message.subarray(0, -1)) reader.push(Buffer.of(byte));
  expect((await usedBytes()) - before).toBeLessThan(20 * readers.length * message.length);
  for (const reader of readers) {
    reader.push(Buffer.from(message.subarray(-1)));
    expect(reader.next()).toMatchObject({ type: "password" });
  }
});
