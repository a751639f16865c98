/** The follower's side of fresh reads. The oracle's node is a function here, so that a test can time its response. */
import { describe, expect, test } from "vitest";
import { BytesError, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { groupId, type NodeId, nodeId, term } from "../../base/ids.ts";
import { TIMESTAMP_ZERO, timestamp } from "../../base/timestamp.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { FreshRead } from "../../txn/tablet-link.ts";
import type { ReadRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { FreshReadClient } from "./fresh-read-client.ts";
import { batchResult, freshReadBatch, type FreshReadBatch } from "./fresh-read-wire.ts";

const [A, B] = [groupId(1000), groupId(1001)];
const REQUEST: ReadRequest = { type: "read", at: TIMESTAMP_ZERO, keys: [utf8("ключ")], transaction: undefined };
const VALUES: TabletResponse = { type: "values", values: [undefined] };

function rig() {
  const clock = new ManualClock();
  const terms = new Map([
    [A, 3],
    [B, 4],
  ]);
  const listeners: (() => void)[] = [];
  const meta = {
    term: term(2),
    leader: nodeId(1) as NodeId | undefined,
    onChange: (listener: () => void) => {
      listeners.push(listener);
      return () => undefined;
    },
  };
  const calls: { batch: FreshReadBatch; response: PromiseWithResolvers<Uint8Array> }[] = [];
  const client = new FreshReadClient({
    nodeId: nodeId(2),
    clock,
    meta,
    server: { serve: () => expect.unreachable("this node does not lead") },
    replicaOf: (tablet) => ({ termUnder: () => terms.get(tablet) ?? 0 }),
    calls: {
      call: (_to, _service, bytes) => {
        const response = Promise.withResolvers<Uint8Array>();
        calls.push({ batch: freshReadBatch.decode(bytes), response });
        return response.promise;
      },
      notify: () => undefined,
      handle: () => undefined,
    },
  });
  const results: (FreshRead | undefined)[] = [];
  const read = (...tablets: (typeof A | undefined)[]): void =>
    client.read({ requests: tablets.map(() => REQUEST), tablets, done: (result) => void results.push(result) });
  const respond = async (index: number): Promise<void> => {
    const call = calls[index];
    call?.response.resolve(
      batchResult.encode({ first: timestamp(50), responses: call.batch.requests.map(() => VALUES) }),
    );
    await clock.advance(1);
  };
  return { clock, terms, meta, listeners, calls, results, read, respond };
}

describe("FreshReadClient", () => {
  test("sends the reads of one iteration in one call with its terms, and gives each its own timestamp", async () => {
    const { clock, calls, results, read, respond } = rig();
    read(A, undefined, B);
    read(B);
    await clock.advance(1);
    expect(calls.map(({ batch }) => [...batch.terms])).toEqual([
      [
        [1, 2],
        [A, 3],
        [B, 4],
      ],
    ]);
    await respond(0);
    expect(results).toEqual([
      { at: 50, responses: [VALUES, undefined, VALUES] },
      { at: 51, responses: [VALUES] },
    ]);
  });

  test("has two calls in flight, and more only if they are full", async () => {
    const { clock, calls, read, respond } = rig();
    for (let i = 0; i < 2 + 64 + 3; i++) {
      read(A);
      await clock.advance(1);
    }
    const sizes = (): number[] => calls.map(({ batch }) => batch.requests.length);
    await respond(0);
    expect(sizes()).toEqual([1, 1, 64]);
    await respond(1);
    await clock.advance(1);
    expect(sizes()).toEqual([1, 1, 64, 3]);
  });

  test("discards the responses of a tablet whose term has changed meanwhile (fresh-read/still-following)", async () => {
    const { clock, terms, results, read, respond } = rig();
    read(A, B);
    await clock.advance(1);
    terms.set(A, 0);
    await respond(0);
    expect(results).toEqual([{ at: 50, responses: [undefined, VALUES] }]);
  });

  test("gives up once if the call fails, or if the oracle has another leader", async () => {
    const { clock, meta, listeners, calls, results, read, respond } = rig();
    for (const tablet of [A, B]) {
      read(tablet);
      await clock.advance(1);
    }
    calls[0]?.response.reject(new AlthingError("TIMEOUT", "Cannot finish the call: it timed out"));
    await clock.advance(1);
    expect(results).toEqual([undefined]);
    meta.leader = undefined;
    for (const listener of listeners) listener();
    await respond(1);
    expect(results).toEqual([undefined, undefined]);
  });
});

test("freshReadBatch.decode() rejects a gap between reads", () => {
  const bytes = freshReadBatch.encode({ terms: new Map(), requests: [{ read: 999_999, tablet: A, request: REQUEST }] });
  expect(() => freshReadBatch.decode(bytes)).toThrow(BytesError);
});
