import { PassThrough } from "node:stream";
import { expect, test, vi } from "vitest";
import { ANONYMOUS, atAddress } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import type { S3Caller } from "../../services/files/permission.ts";
import { UPLOAD_BYTES_MAX } from "../client-budget.ts";
import { testBudget } from "../testing/test-budget.ts";
import { RequestCharges } from "./request-charges.ts";

const MIB = 1024 * 1024;
const { access } = memoryAccess().authenticator;
const endless = { next: () => Promise.resolve(new Uint8Array(MIB)) };

function open() {
  const { budget } = testBudget({ memoryBytesMax: 96 * MIB, pendingBytesMax: 24 * MIB });
  const from = (address: string): RequestCharges => {
    const charges = new RequestCharges(budget, new PassThrough());
    charges.admit({ principal: atAddress(ANONYMOUS, address), access } as S3Caller); // nothing else is read
    return charges;
  };
  return { budget, from };
}

test("the documents of one address leave room for those of another", async () => {
  const { budget, from } = open();
  const stalled = from("192.0.2.1");
  const body = stalled.receive(endless, "document");
  for (let i = 0; i < 4; i++) await body.next();
  await expect(body.next()).rejects.toMatchObject({ code: "SlowDown" });
  await from("192.0.2.2").receive(endless, "document").next();
  stalled.respond();
  expect(budget.pending.used).toBe(MIB);
});

test("an upload holds one blob and a download its read-ahead; a refused download ends its read", async () => {
  const { budget, from } = open();
  const upload = from("192.0.2.1").receive(endless, "upload");
  for (let i = 0; i < 40; i++) await upload.next();
  expect(budget.transfers.used).toBe(UPLOAD_BYTES_MAX);
  const iterator = { next: vi.fn(), return: vi.fn() };
  const body = { byteCount: 100 * MIB, parts: { [Symbol.asyncIterator]: () => iterator } };
  const codes = ["192.0.2.1", "192.0.2.1", "192.0.2.1", "192.0.2.2"].map((one) => from(one).respond(body)?.code);
  expect([codes, iterator.return.mock.calls.length]).toEqual([[undefined, undefined, "SlowDown", undefined], 1]);
});
