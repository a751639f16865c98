import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runToEnd, SLICE_UNITS, SliceMeter } from "../../base/slices.ts";
import { type KeyValue, RangeResponse, TxnResponse } from "../../coordination/messages.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { EMPTY_READER } from "../../storage/engine/engine.ts";
import { jsonInSlices, rangeJsonWork, UNSLICED_BYTES_MAX } from "./json-response.ts";
import { toJson } from "./proto-json.ts";

const keyValue: fc.Arbitrary<KeyValue> = fc.record({
  key: fc.uint8Array({ maxLength: 5 }),
  createRevision: fc.nat(3),
  modRevision: fc.nat(3),
  version: fc.nat(3),
  value: fc.uint8Array({ maxLength: 40 }),
  lease: fc.bigInt({ min: -2n, max: 2n }),
});
const header = fc.constantFrom({ clusterId: 1n, memberId: 2n, revision: 3, raftTerm: 4 }, undefined);
const range = fc.record({ header, kvs: fc.array(keyValue, { maxLength: 6 }), more: fc.boolean(), count: fc.nat(9) });

/** The work of the reader thread, which reads no rows. */
function inThread(pieces: readonly Uint8Array[]): string {
  const rows = EMPTY_READER;
  const output = rangeJsonWork(pieces, { rows, kernels: nodeKernels, meter: new SliceMeter(1) });
  return Buffer.concat([...output].filter((piece) => piece !== undefined)).toString();
}

test("jsonInSlices() gives the text of the whole message, wherever it is cut", async () => {
  await fc.assert(
    fc.property(range, range, fc.constantFrom(0, 1, 30, 100_000), (first, second, unslicedBytesMax) => {
      const text = (message: Parameters<typeof jsonInSlices>[0], pieces: readonly Uint8Array[]): string =>
        Buffer.concat(runToEnd(jsonInSlices(message, pieces, new SliceMeter(1), unslicedBytesMax))).toString();
      const whole = RangeResponse.encode(first).slice();
      expect(text(RangeResponse, [whole])).toBe(JSON.stringify(toJson(RangeResponse, RangeResponse.decode(whole))));

      const { kvs, ...rest } = first;
      const pieces = [{ header: rest.header }, { kvs: kvs.slice(0, 2) }, { kvs: kvs.slice(2), more: rest.more }];
      const cut = [...pieces, { count: rest.count }].map((part) => RangeResponse.encode(part).slice());
      expect(text(RangeResponse, cut)).toBe(text(RangeResponse, [whole]));
      expect(inThread(cut)).toBe(text(RangeResponse, [whole]));

      const txn = TxnResponse.encode({
        header: first.header,
        succeeded: first.more,
        responses: [
          { response: { type: "responseRange", value: RangeResponse.make(first) } },
          { response: undefined },
          { response: { type: "responseRange", value: RangeResponse.make(second) } },
        ],
      }).slice();
      expect(text(TxnResponse, [txn])).toBe(JSON.stringify(toJson(TxnResponse, TxnResponse.decode(txn))));
    }),
    { numRuns: 300 },
  );
});

test.each([1_000, UNSLICED_BYTES_MAX, 100_000])(
  "rows with values of %i bytes are converted a slice at a time",
  (size) => {
    const value = new Uint8Array(size);
    const rows = Math.ceil((8 * SLICE_UNITS) / size);
    const row = { key: value.subarray(0, 1), createRevision: 1, modRevision: 1, version: 1, value, lease: 0n };
    const message = RangeResponse.encode({ kvs: Array.from({ length: rows }, () => row), more: false, count: rows });
    const meter = new SliceMeter();
    const steps = jsonInSlices(RangeResponse, [message.slice()], meter);
    let slices = 1;
    for (; steps.next().done !== true; slices++) meter.refill();
    expect(slices).toBeGreaterThanOrEqual(8);
  },
);
