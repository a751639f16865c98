/** Without the bundler. With it: `examples/jobs.test.ts`. */
import { expect, test, vi } from "vitest";
import { exportJob } from "./export-job.ts";

test("an export without vite, or with an old one, says what to install", async () => {
  vi.doMock("vite", () => Promise.reject(new Error("Cannot find package 'vite'")));
  await expect(exportJob("job.ts", "job.mjs")).rejects.toThrow(/vite is missing.*npm install --save-dev vite@8/);
  vi.doMock("vite", () => ({ version: "7.1.0" }));
  await expect(exportJob("job.ts", "job.mjs")).rejects.toThrow(/vite 7.1.0 is too old.*vite@8/);
});
