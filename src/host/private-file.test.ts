import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { readPrivateFile, readPublicFile } from "./private-file.ts";

const directory = mkdtempSync(join(tmpdir(), "althing my keys-"));
afterAll(() => rmSync(directory, { recursive: true }));

function fileWith(content: string | Uint8Array): string {
  const file = join(directory, "token");
  writeFileSync(file, content, { mode: 0o644 });
  return file;
}

test("readPublicFile() drops a byte order mark, and rejects other encodings", () => {
  expect(readPublicFile("profile", fileWith("\ufeffclé"))).toBe("clé");
  expect(() => readPublicFile("profile", fileWith(Buffer.from("clé", "latin1")))).toThrow("it is not UTF-8 text");
});

test("readPrivateFile() suggests a command that a shell can run", () => {
  const file = fileWith("secret");
  const details = expect.objectContaining({ next: `chmod 600 '${file}'` }) as unknown;
  expect(() => readPrivateFile("token", file)).toThrow(expect.objectContaining({ details }) as Error);
});
