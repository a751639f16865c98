/**
 * One project a kind of test; `vitest run` runs all, `vitest run --project unit` one. `unit`, `scenario` and `tidy` are fast
 * and deterministic; `sim` runs seeds of the simulator; `e2e` starts real processes, one file at a time.
 */
import { defineConfig } from "vitest/config";

/**
 * Only with ALTHING_LONG=1: the tests of the test rig itself, an engine under 200,000 deletions,
 * Kubernetes, and real processes on Paxos under the tests that run on Raft anyway. The layers above consensus are the
 * same for both engines, and the simulator runs both under faults every time.
 */
const long =
  process.env["ALTHING_LONG"] === "1"
    ? []
    : [
        "test/e2e/rig-*.test.ts",
        "test/e2e/paxos-*.test.ts",
        "test/e2e/engine-churn.test.ts",
        "test/e2e/kubernetes.test.ts",
        "test/e2e/unread-answers.test.ts",
      ];

/**
 * A time limit finds a test that hangs, and says nothing about speed. Beside the other steps of `npm test`, a test of one second
 * has taken more than a minute.
 */
const HANGS_AFTER_MS = 300_000;

const shared = {
  environment: "node",
  exclude: ["**/node_modules/**", "dist/**"],
  hookTimeout: HANGS_AFTER_MS,
  expect: { poll: { interval: 5, timeout: 30_000 } }, // a busy machine is slow, not wrong
};

/**
 * `isolate: false`: files run one after the other in one process. Starting one for each of 300 files, with its code compiled anew, took
 * more time than the tests.
 */
export default defineConfig({
  test: {
    projects: [
      {
        test: {
          ...shared,
          name: "unit",
          isolate: false,
          include: [
            "src/**/*.test.ts",
            "bench/**/*.test.ts",
            "scripts/**/*.test.ts",
            "console/**/*.test.ts",
            "lab/**/*.test.ts",
          ],
          testTimeout: HANGS_AFTER_MS,
        },
      },
      {
        test: {
          ...shared,
          name: "scenario",
          isolate: false,
          include: ["test/{paper,scenario,conformance}/**/*.test.ts"],
          testTimeout: HANGS_AFTER_MS,
        },
      },
      { test: { ...shared, name: "tidy", include: ["test/tidy/**/*.test.ts"], testTimeout: HANGS_AFTER_MS } },
      {
        test: {
          ...shared,
          name: "sim",
          isolate: false,
          include: ["test/{sim,txn}/**/*.test.ts"],
          testTimeout: 600_000,
        },
      },
      {
        test: {
          ...shared,
          name: "e2e",
          include: ["test/e2e/**/*.test.ts", "examples/**/*.test.ts"],
          exclude: [...shared.exclude, ...long],
          testTimeout: HANGS_AFTER_MS,
          fileParallelism: false,
        },
      },
    ],
  },
});
