/**
 * One project for each kind of test; `vitest run` runs all, `vitest run --project unit` one. `unit`, `scenario` and
 * `repository` are deterministic; `sim` runs seeds of the simulator; `e2e` starts real processes, one file at a time.
 * `ALTHING_TIER` restricts a run to one tier of `test/tiers.ts`, and `ALTHING_SEEDS` to the seeded tests.
 */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { defineConfig } from "vitest/config";
import { putPostgresOnPath } from "./src/host/postgres/testing/postgres-server.ts";
import { type Project, projects, testFiles, tiers } from "./test/tiers.ts";

const tier = tiers.find((name) => name === process.env["ALTHING_TIER"]);

// The cache also holds each module without its types. Workers, their threads and child processes load three times as fast.
process.env["NODE_COMPILE_CACHE"] ??= join(import.meta.dirname, "node_modules/.cache/node-compile-cache");

// No test may ask the metadata service of the machine that it runs on for credentials.
process.env["AWS_EC2_METADATA_DISABLED"] = "true";

putPostgresOnPath();

/** A time limit detects a test that hangs. It says nothing about speed: under load, a test of one second has taken a minute. */
const HANGS_AFTER_MS = 300_000;

/**
 * Files run one after another in one process, because starting a process for each took longer than the tests. Node.js
 * loads the modules itself: Vite's module runner turns every use of an import into the call of a getter.
 */
const inProcess = {
  isolate: false,
  experimental: { viteModuleRunner: false, nodeLoader: false },
  setupFiles: fileURLToPath(new URL("./test/property-seed.ts", import.meta.url)),
} as const;

/** `scripts/check.ts` may run these with a low priority. */
const patient = { ...inProcess, testTimeout: 6 * HANGS_AFTER_MS, hookTimeout: 6 * HANGS_AFTER_MS } as const;

const settings = {
  unit: inProcess,
  scenario: patient,
  repository: patient,
  sim: patient,
  e2e: { fileParallelism: false },
} as const satisfies Record<Project, object>;

export default defineConfig({
  test: {
    ...(process.env["ALTHING_SEEDS"] !== undefined && { testNamePattern: /\[seed \d+\]$/ }),
    projects: projects.map((name) => ({
      test: {
        name,
        include: [...testFiles(name, tier)],
        environment: "node",
        hookTimeout: HANGS_AFTER_MS,
        testTimeout: HANGS_AFTER_MS,
        expect: { poll: { interval: 5, timeout: 30_000 } }, // a busy machine is slow, not wrong
        ...settings[name],
      },
    })),
  },
});
