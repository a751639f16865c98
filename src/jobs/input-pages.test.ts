/** Input that is packed, damaged, or changes while a task reads it. */
import { appendFile, mkdir, mkdtemp, rm, stat, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { constants, gzipSync, zstdCompressSync } from "node:zlib";
import { expect, test } from "vitest";
import { pagesOf } from "./input-pages.ts";
import { LocalStorage } from "./local-storage.ts";

async function textOf(path: string, parts: readonly Uint8Array[], pageBytes: number): Promise<string> {
  const bytes = Buffer.concat(parts);
  const storage = {
    async *read(): AsyncGenerator<Uint8Array> {
      for (let at = 0; at < bytes.length; at += pageBytes) yield bytes.subarray(at, at + pageBytes);
    },
  };
  let text = "";
  for await (const page of pagesOf(storage, { path, size: bytes.length, version: "" }, 0))
    text += Buffer.from(page).toString();
  return text;
}

const texts = ["a\n", "", "b".repeat(300_000), Array.from({ length: 500 }, (_, i) => i * i).join("\n")];
const skippable = Uint8Array.of(0x53, 0x2a, 0x4d, 0x18, 2, 0, 0, 0, 7, 7);

test.each([1, 11, 100_000])("all frames of zstd and all members of gzip are read, in pages of %i", async (size) => {
  for (const flag of [0, 1]) {
    const params = { [constants.ZSTD_c_checksumFlag]: flag, [constants.ZSTD_c_contentSizeFlag]: flag };
    const frames = texts.flatMap((text) => [skippable, zstdCompressSync(text, { params })]);
    expect(await textOf("a.zst", frames, size)).toBe(texts.join(""));
  }
  expect(
    await textOf(
      "a.gz",
      texts.map((text) => gzipSync(text)),
      size,
    ),
  ).toBe(texts.join(""));
});

test.each([7, 100_000])("gzip may end with zeros, but data after zeros is not lost, in pages of %i", async (size) => {
  const [member, zeros] = [gzipSync("one\n"), new Uint8Array(512)];
  expect(await textOf("a.gz", [member, zeros], size)).toBe("one\n");
  await expect(textOf("a.gz", [member, zeros, member], size)).rejects.toThrow("Cannot unpack a.gz");
});

test("a file of zstd that is cut off anywhere in a frame, or has other bytes behind one, fails", async () => {
  const frame = zstdCompressSync("some text\n");
  for (let length = 1; length < frame.length; length++)
    await expect(textOf("a.zst", [frame, frame.subarray(0, length)], 100)).rejects.toThrow("unexpected end of file");
  await expect(textOf("a.zst", [frame, Buffer.from("junk")], 100)).rejects.toThrow(
    `Cannot unpack a.zst: no frame begins at ${frame.length}`,
  );
});

test("a local file that changes gives no further page, also before its end", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-pages-"));
  const path = join(directory, "input");
  await writeFile(path, new Uint8Array(3 * 2 ** 20));
  const storage = new LocalStorage();
  const [file = expect.unreachable("it was written")] = await storage.list(path);
  const pages = storage.read(file, 0);
  await pages.next();
  await appendFile(path, "more");
  await expect(pages.next()).rejects.toThrow("it has changed");
  await rm(directory, { recursive: true });
});

test("a local directory is listed through symbolic links, and a cycle ends", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-links-"));
  const at = (name: string): string => join(directory, name);
  for (const name of ["input/_hidden", "elsewhere"]) await mkdir(at(name), { recursive: true });
  for (const name of ["input/a", "input/_hidden/b", "elsewhere/ü"]) await writeFile(at(name), "");
  await symlink(at("elsewhere"), at("input/linked"));
  await symlink(at("input"), at("elsewhere/back"));
  for (const path of [at("input"), at("input/**")]) {
    const files = await new LocalStorage().list(path);
    expect(files.map((file) => file.path)).toEqual([at("input/a"), at("input/linked/ü")]);
  }
  await rm(directory, { recursive: true });
});

test("an output keeps the mode of the empty directory that it replaces", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-mode-"));
  const [staged, output] = [join(directory, "staged"), join(directory, "output")];
  await mkdir(staged);
  await mkdir(output, { mode: 0o700 });
  await new LocalStorage().renameFolder(staged, output);
  expect((await stat(output)).mode & 0o777).toBe(0o700);
  await rm(directory, { recursive: true });
});
