/** The small codecs of gRPC's wire: Status-Message, Timeout, message prefix, encodings. */
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { frameInPlace, frameMessage } from "../../wire/grpc.ts";
import { decompressMessage, parseEncoding } from "./message.ts";
import { statusTrailers } from "./response-headers.ts";
import { encodeGrpcMessage } from "./status.ts";
import { parseGrpcTimeout } from "./timeout.ts";

it.each(["é", "日", "😀"])("a long message of %s is cut between characters", (character) => {
  for (let shift = 0; shift < 12; shift++) {
    const [, field] = statusTrailers({ code: 2, message: "x".repeat(shift) + character.repeat(2_000) });
    const text = Buffer.from(field?.literal ?? []).toString("latin1");
    expect(decodeURIComponent(text.slice(-1_000).replace(/^.*?(?=%[C-F])/, ""))).toMatch(
      new RegExp(`^(${character})+$`),
    );
  }
});

describe("encodeGrpcMessage()", () => {
  it("keeps printable ASCII and escapes the rest", () => {
    expect(encodeGrpcMessage("etcdserver: no leader")).toBe("etcdserver: no leader");
    expect(encodeGrpcMessage("100% \n é")).toBe("100%25 %0A %C3%A9");
  });

  it("can be percent-decoded, and is a valid header value", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "grapheme" }), (text) => {
        const wire = encodeGrpcMessage(text);
        expect(wire).toMatch(/^[\x20-\x7e]*$/);
        expect(decodeURIComponent(wire)).toBe(text);
      }),
    );
  });
});

describe("parseGrpcTimeout()", () => {
  it("returns at most the longest delay of a timer", () => {
    expect(parseGrpcTimeout("99999999H")).toBe(0x7fff_ffff);
  });

  it("reads every unit", () => {
    expect(["2H", "2M", "2S", "2m", "2000u", "2000000n"].map(parseGrpcTimeout)).toEqual([
      7_200_000, 120_000, 2_000, 2, 2, 2,
    ]);
  });

  it("rejects text that does not follow the grammar", () => {
    for (const text of ["", "S", "5", "5x", "5 S", "-5S", "123456789S", "5SS", "0x5S", "1.5S"]) {
      expect(parseGrpcTimeout(text)).toBeUndefined();
    }
  });
});

describe("frameInPlace()", () => {
  it("writes the prefix into the headroom", () => {
    const framed = new Uint8Array(5 + 300);
    expect([...frameInPlace(framed).subarray(0, 5)]).toEqual([0, 0, 0, 1, 44]);
    expect([...frameMessage(Uint8Array.of(9))]).toEqual([0, 0, 0, 0, 1, 9]);
  });
});

describe("openMessage()", () => {
  const open = (bytes: Uint8Array, encoding: "gzip" | "identity", limit = 1_000): unknown => {
    const opened = decompressMessage({ type: "message", compressed: true, bytes }, encoding, limit);
    return opened.type === "bytes" ? Uint8Array.from(opened.bytes) : opened.status.code;
  };

  it("decompresses gzip up to the limit, and rejects damaged data", () => {
    expect(open(gzipSync(Uint8Array.of(1, 2, 3)), "gzip")).toEqual(Uint8Array.of(1, 2, 3));
    expect(open(gzipSync(new Uint8Array(1_000)), "gzip")).toEqual(new Uint8Array(1_000));
    expect(open(gzipSync(new Uint8Array(1_001)), "gzip")).toBe(8);
    expect(open(Uint8Array.of(1, 2, 3), "gzip")).toBe(13);
    expect(open(gzipSync(Uint8Array.of(1)).subarray(0, 12), "gzip")).toBe(13);
  });

  it("rejects a compressed message if no encoding was declared", () => {
    expect(open(Uint8Array.of(1), "identity")).toBe(13);
  });
});

describe("parseEncoding()", () => {
  it("knows identity and gzip", () => {
    expect([undefined, "", "identity", "gzip", "snappy", ["gzip", "gzip"]].map(parseEncoding)).toEqual([
      "identity",
      "identity",
      "identity",
      "gzip",
      undefined,
      undefined,
    ]);
  });
});
