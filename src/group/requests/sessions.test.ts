/** The table of sessions, compared with a simple model that remembers everything, and its special cases. */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { ByteReader, BytesError, ByteWriter } from "../../base/bytes.ts";
import { logIndex, type SessionId, sessionId } from "../../base/ids.ts";
import type { Codec } from "../state-machine.ts";
import { Sessions } from "./sessions.ts";

const numbers: Codec<number> = {
  encode: (value) => new ByteWriter(8).varint(value).finish(),
  decode: (bytes) => new ByteReader(bytes).varint(),
};

function table(sessionsMax = 10): Sessions<number> {
  return new Sessions<number>(sessionsMax);
}

describe("Sessions", () => {
  test("check() distinguishes next, repeated, gap and no session (group-session/at-most-once)", () => {
    const sessions = table();
    const id = sessions.open(logIndex(5));
    expect(sessions.check(id, 1)).toBe("next");
    expect(sessions.check(id, 2)).toBe("gap");
    sessions.record(id, 100);
    expect(sessions.check(id, 1)).toBe("repeated");
    expect(sessions.check(id, 2)).toBe("next");
    expect(sessions.check(sessionId(99), 1)).toBe("no-session");
  });

  test("touch() drops results that the client has, and no others (group-session/results-retained)", () => {
    const sessions = table();
    const id = sessions.open(logIndex(1));
    for (let i = 1; i <= 5; i++) sessions.record(id, i * 10);
    sessions.touch(id, logIndex(2), 4);
    expect([3, 4, 5].map((n) => sessions.result(id, n)?.value)).toEqual([undefined, 40, 50]);
    sessions.touch(id, logIndex(3), 2); // an older batch that arrived later
    expect(sessions.result(id, 4)?.value).toBe(40);
    sessions.touch(id, logIndex(4), 1_000); // more results than there are
    expect(sessions.result(id, 5)).toBeUndefined();
    expect(sessions.check(id, 6)).toBe("next");
    sessions.record(id, 60);
    expect(sessions.result(id, 6)?.value).toBe(60);
  });

  test("open() in a full table ends the session that was unused for longest (group-session/ended-by-log)", () => {
    const sessions = table(2);
    const a = sessions.open(logIndex(1));
    const b = sessions.open(logIndex(2));
    sessions.touch(a, logIndex(3), 0);
    const c = sessions.open(logIndex(4));
    expect([a, b, c].map((id) => sessions.has(id))).toEqual([true, false, true]);
    expect(sessions.check(b, 1)).toBe("no-session");
    expect(sessions.size).toBe(2);
    const d = sessions.open(logIndex(5));
    expect([a, c].map((id) => sessions.has(id))).toEqual([false, true]);
    expect(new Set([a, b, c, d]).size, "no id is used twice").toBe(4);
  });

  test("encode() and restore() keep everything, including the next id", () => {
    const sessions = table(3);
    const a = sessions.open(logIndex(1));
    sessions.record(a, 7);
    sessions.record(a, 8);
    sessions.touch(a, logIndex(9), 2);
    sessions.open(logIndex(2));
    const copy = table(3);
    copy.restore(sessions.encode(numbers), numbers);
    expect(copy.encode(numbers)).toEqual(sessions.encode(numbers));
    expect(copy.result(a, 2)?.value).toBe(8);
    expect(copy.open(logIndex(10))).toBe(sessions.open(logIndex(10)));
  });

  test("encode() keeps only what fits into one frame: every replica drops the same oldest results (group-session/bounded-results)", () => {
    const bytes: Codec<Uint8Array> = { encode: (value) => value, decode: (value) => value.slice() };
    const sizes = new Sessions<Uint8Array>(10);
    const ids = [0, 1, 2].map((i) => sizes.open(logIndex(i + 1)));
    const [huge, many, small] = ids as [SessionId, SessionId, SessionId]; // there are three
    for (const size of [5, 80_000_000, 6]) sizes.record(huge, new Uint8Array(size));
    for (let i = 0; i < 1_000; i++) sizes.record(many, new Uint8Array(60_000));
    sizes.record(small, new Uint8Array(7));
    const encoded = sizes.encode(bytes);
    expect(encoded.length).toBeLessThan(20_000_000);
    expect(Buffer.compare(sizes.encode(bytes), encoded)).toBe(0);
    const copy = new Sessions<Uint8Array>(10);
    copy.restore(encoded, bytes);
    expect([1, 2, 3].map((n) => copy.result(huge, n)?.value.length)).toEqual([undefined, undefined, 6]);
    expect([1, 1_000].map((n) => copy.result(many, n)?.value.length)).toEqual([undefined, 60_000]);
    expect(copy.result(small, 1)?.value.length).toBe(7);
    expect(ids.map((id) => copy.last(id))).toEqual([3, 1_000, 1]);
    expect(Buffer.compare(copy.encode(bytes), encoded)).toBe(0);
  });

  test("restore() throws BytesError for input that is too short or too long", () => {
    const sessions = table();
    sessions.record(sessions.open(logIndex(1)), 5);
    const bytes = sessions.encode(numbers);
    for (let length = 0; length < bytes.length; length++) {
      expect(() => table().restore(bytes.subarray(0, length), numbers)).toThrow(BytesError);
    }
    expect(() => table().restore(new Uint8Array([...bytes, 0]), numbers)).toThrow(BytesError);
  });

  test("each command is executed once and in order, whatever is repeated, lost or reordered; replicas agree", async () => {
    const part = fc.record({ session: fc.nat(2), first: fc.integer({ min: 1, max: 12 }), count: fc.nat(4) });
    await fc.assert(
      fc.property(fc.array(part, { maxLength: 60, size: "max" }), (parts) => {
        let sessions = table();
        const ids: SessionId[] = [0, 1, 2].map((i) => sessions.open(logIndex(i + 1)));
        const executed = ids.map((): number[] => []);
        for (const [at, { session, first, count }] of parts.entries()) {
          const id = ids[session] as SessionId; // one of three
          sessions.touch(id, logIndex(at + 10), 0);
          for (let n = first; n < first + count; n++) {
            const check = sessions.check(id, n);
            if (check === "gap") break;
            if (check !== "next") continue;
            executed[session]?.push(n);
            sessions.record(id, n * 2);
          }
          if (at % 7 === 3) {
            const copy = table();
            copy.restore(sessions.encode(numbers), numbers);
            sessions = copy;
          }
        }
        for (const [i, done] of executed.entries()) {
          expect(done).toEqual(done.map((_, k) => k + 1));
          const id = ids[i] as SessionId; // one of three
          expect(sessions.last(id)).toBe(done.length);
          for (const n of done) expect(sessions.result(id, n)?.value).toBe(n * 2);
        }
      }),
      { numRuns: 200 },
    );
  });
});
