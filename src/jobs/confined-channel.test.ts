import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { settle } from "../sim/testing/manual-clock.ts";
import { onReports, sendReport } from "./confined-channel.ts";
import type { ExecutorReport } from "./executor-messages.ts";

async function received(write: (channel: PassThrough) => void): Promise<readonly (ExecutorReport | undefined)[]> {
  const channel = new PassThrough();
  const reports: (ExecutorReport | undefined)[] = [];
  onReports(channel, (report) => reports.push(report));
  write(channel);
  await settle();
  return reports;
}

test("executor/untrusted-reports valid reports arrive, also large ones and those with bytes", async () => {
  const reports: readonly ExecutorReport[] = [
    { type: "sampled", bounds: [Uint8Array.of(0, 255)] },
    { type: "failed", attempt: "a", reason: "ü".repeat(100_000), isFinal: true, lost: undefined },
  ];
  expect(await received((channel) => reports.map((report) => sendReport(channel, report)))).toEqual(reports);
});

test.each([
  ["an unknown type", { type: "stop" }],
  ["a report that only workers send", { type: "lost", reason: "" }],
  ["a missing field", { type: "done", attempt: "a" }],
  ["deep nesting", { type: "sampled", bounds: [], more: JSON.parse(`${"[".repeat(99)}${"]".repeat(99)}`) as unknown }],
])("executor/untrusted-reports %s is invalid", async (_, report) => {
  expect(await received((channel) => sendReport(channel, report as ExecutorReport))).toEqual([undefined]);
});

test("executor/untrusted-reports a huge length is rejected before its bytes are buffered", async () => {
  expect(await received((channel) => channel.write(Buffer.alloc(8, 255)))).toEqual([undefined]);
});

test("executor/untrusted-reports a report with too many values is rejected before it is parsed", async () => {
  const message = `{"type":"sampled","bounds":[],"more":[${"{},".repeat(500_000)}0]}`;
  const bytes = Buffer.from(`....{"name":"","node":"","message":${message}}`);
  bytes.writeUInt32BE(bytes.length - 4);
  expect(await received((channel) => channel.write(bytes))).toEqual([undefined]);
});
