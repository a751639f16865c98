/** Reads a report of vitest's `json` reporter. */
import { existsSync, readFileSync } from "node:fs";
import { relative } from "node:path";
import type { JsonTestResults } from "vitest/node";
import { root } from "./repository.ts";

export interface TestReport {
  readonly passed: number;
  readonly failed: number;
  /** Skipped and todo tests. The check counts them as failed. */
  readonly skipped: number;
  /** The slowest first. */
  readonly files: readonly TestFile[];
}

export interface TestFile {
  readonly path: string;
  readonly elapsedMs: number;
  /** The tests that did not pass, or the reason why the file failed outside of a test. */
  readonly failures: readonly string[];
}

/** Returns undefined if the run ended before it wrote a report. */
export function readTestReport(path: string): TestReport | undefined {
  if (!existsSync(path)) return undefined;
  const report = JSON.parse(readFileSync(path, "utf8")) as JsonTestResults; // vitest wrote it
  const files = report.testResults.map(({ name, status, message, startTime, endTime, assertionResults }) => {
    const failures = assertionResults.filter((test) => test.status !== "passed").map(({ fullName }) => fullName);
    if (status === "failed" && (failures.length === 0 || message !== "")) failures.unshift(message);
    return { path: relative(root, name), elapsedMs: endTime - startTime, failures };
  });
  return {
    passed: report.numPassedTests,
    failed: report.numFailedTests,
    skipped: report.numPendingTests + report.numTodoTests,
    files: files.sort((a, b) => b.elapsedMs - a.elapsedMs),
  };
}
