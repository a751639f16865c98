/** The file with the administrator's token. */
import { chmod, mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { openAdminToken, readAdminToken } from "./admin-token.ts";

test("openAdminToken() creates a private file once, and rejects a public, short or missing one", async () => {
  const directory = await mkdtemp(join(tmpdir(), "althing-token-"));
  onTestFinished(() => rm(directory, { recursive: true }));
  const file = join(directory, "admin.token");
  await expect(readAdminToken(file)).rejects.toMatchObject({ code: "CONFIG_INVALID" });
  await writeFile(`${file}.new`, "left by a crash", { mode: 0o666 });
  const token = await openAdminToken(file);
  expect([await openAdminToken(file), (await stat(file)).mode & 0o777]).toEqual([token, 0o600]);
  await writeFile(file, "short");
  await expect(openAdminToken(file)).rejects.toThrow("it must be 32 to 256 letters and digits");
  await chmod(file, 0o644);
  await expect(openAdminToken(file)).rejects.toMatchObject({ details: { next: `chmod 600 ${file}` } });
});
