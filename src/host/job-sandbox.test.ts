/** The arguments of bubblewrap. `test/e2e/jobs/job-confinement.test.ts` runs it. */
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { sandboxCommand } from "./job-sandbox.ts";

test("sandbox/own-files secrets below a visible directory are hidden, also behind a link", () => {
  const modules = fileURLToPath(new URL("../../node_modules", import.meta.url));
  const [visible, outside] = [mkdtempSync(join(modules, ".secrets-")), mkdtempSync(join(tmpdir(), "althing-links-"))];
  const loose = `${visible}.token`;
  onTestFinished(() => {
    for (const path of [visible, outside, loose]) rmSync(path, { recursive: true });
  });
  const [data, keys] = [join(visible, "data"), join(visible, "keys")];
  for (const path of [join(data, "certs"), keys]) mkdirSync(path, { recursive: true });
  for (const path of [join(keys, "1.pem"), loose]) writeFileSync(path, "");
  symlinkSync(join(keys, "1.pem"), join(outside, "tls.key"));
  const hidden = [data, join(data, "certs"), outside, join(outside, "tls.key"), loose, join(visible, "missing")];
  const words = sandboxCommand({ command: [], hasNetwork: false, filterFd: 0, hidden });
  const after = (word: string) => words.filter((_, i) => words[i - 1] === word);
  expect([after("--tmpfs"), after("/dev/null").filter((path) => path !== "/proc/keys")]).toEqual([
    [data, keys],
    [loose],
  ]);
});
