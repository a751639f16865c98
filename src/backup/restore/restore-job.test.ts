import { expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { NodeClock } from "../../host/node-clock.ts";
import type { BackupEnvironment } from "../backup-environment.ts";
import type { RunningJob } from "../jobs/job-execution.ts";
import { restoreKind } from "./restore-job.ts";

test("restore-job/no-leak: the cleanup is retried after an error, however long it has taken", async () => {
  const clock = new NodeClock();
  const abandon = vi.fn(() => Promise.resolve(true));
  abandon.mockImplementationOnce(() => {
    const monotonicMs = clock.monotonicMs.bind(clock);
    vi.spyOn(clock, "monotonicMs").mockImplementation(() => monotonicMs() + 86_400_000);
    return Promise.reject(new AlthingError("UNREACHABLE", "Cannot reach the tablet"));
  });
  // Only what the cleanup uses.
  const env = { ports: { clock }, destinations: { sql: () => ({ abandon }) } } as unknown as BackupEnvironment;
  const job = { id: "job", request: { database: "althing" }, signal: new AbortController().signal } as RunningJob;
  expect(await restoreKind(env).cleanUp(job)).toBeUndefined();
  expect(abandon).toHaveBeenCalledTimes(2);
});
