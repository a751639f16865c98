/** The bzip2 decoder against the `bzip2` program. */
// @slow
import { execFileSync, spawnSync } from "node:child_process";
import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { Prng } from "../base/prng.ts";
import { whenInstalled } from "../host/postgres/testing/when-installed.ts";
import { unpackBzip2 } from "./bzip2.ts";

const packed = (input: Uint8Array): Buffer => execFileSync("bzip2", ["-1"], { input, maxBuffer: 2 ** 26 });

async function unpacked(bytes: Uint8Array, pieces: Buffer[] = []): Promise<Buffer> {
  const chunks = Array.from({ length: Math.ceil(bytes.length / 70_001) }, (_, i) =>
    bytes.subarray(i * 70_001, (i + 1) * 70_001),
  );
  for await (const piece of unpackBzip2("é.bz2", Readable.from(chunks))) pieces.push(Buffer.from(piece));
  return Buffer.concat(pieces);
}

const text = Buffer.from(Array.from({ length: 30_000 }, (_, i) => `Zoë ${i}${"a".repeat(i % 7)}\n`).join(""));

whenInstalled(spawnSync("bzip2", ["--help"]).status === 0, "bzip2 (Debian: bzip2)", () => {
  test("concatenated streams of text, nothing and noise, longer than the decoder's buffer", async () => {
    const random = new Prng(1);
    const noise = Uint8Array.from({ length: 250_000 }, () => random.below(256));
    const stream = packed(noise);
    const file = Buffer.concat([packed(text), packed(Buffer.alloc(0)), ...Array.from({ length: 20 }, () => stream)]);
    const expected = Buffer.concat([text, ...Array.from({ length: 20 }, () => noise)]);
    expect((await unpacked(file)).equals(expected)).toBe(true);
  });

  test("bzip2/bounded-memory long runs come in small pieces", async () => {
    const [zeros, pieces] = [Buffer.alloc(8_000_000), [] as Buffer[]];
    expect((await unpacked(packed(zeros), pieces)).equals(zeros)).toBe(true);
    expect(Math.max(...pieces.map(({ length }) => length))).toBeLessThan(300_000);
  });

  test("bzip2/checked-blocks a truncated or changed file is an error, and delivers only correct bytes before it", async () => {
    const original = text.subarray(0, 3_000);
    const file = packed(original);
    const lengths = [0, 3, 4, 100, file.length - 11, file.length - 1];
    const positions = [0, 5, 11, 16, 30, 200, file.length - 40, file.length - 3];
    for (const damaged of [
      ...lengths.map((length) => file.subarray(0, length)),
      ...positions.map((at) => file.with(at, (file[at] ?? 0) ^ 4)),
      Buffer.concat([file, Buffer.from("rest")]),
    ]) {
      const pieces: Buffer[] = [];
      await expect(unpacked(damaged, pieces)).rejects.toThrow(/^Cannot unpack é.bz2 at byte \d+: .*bzip2recover$/);
      expect([original.toString(), ""]).toContain(Buffer.concat(pieces).toString());
    }
  });
});
