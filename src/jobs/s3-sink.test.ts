/** Servers that do not finish a response, or lack a feature. `s3-storage.test.ts` has the deliveries to a real one. */
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { type MockRequest, type MockResponse, MockS3, s3Error } from "../client/testing/mock-s3.ts";
import type { StagedOutput } from "../mapreduce/output-sink.ts";
import { S3Sink } from "./s3-sink.ts";

const storage = {
  list: async (folder: string) => (folder === "out" ? [{ path: "out/part-00000", size: 1 }] : []),
  read: () => [Buffer.from("a")],
};
const output = { storage, folder: "out" } as unknown as StagedOutput;

function bodyFor(method: string, url: string, isClaimed: boolean): string | undefined {
  if (method === "POST") return `<${url.includes("uploads=") ? "Initiate" : "Complete"}MultipartUploadResult/>`;
  if (method !== "GET") return "";
  if (url.includes("list-type")) return "<ListBucketResult/>";
  if (url.includes("uploads=")) return "<ListMultipartUploadsResult/>";
  return isClaimed && url.endsWith("_STARTED") ? "job" : undefined;
}

/** The response to request number `point` ends only with `finish`. */
async function stallingAt(point: number, isClaimed: boolean) {
  const requests: string[] = [];
  const stalled = Promise.withResolvers<{ readonly request: string; readonly finish: () => void }>();
  const server = createServer(({ method = "", url = "" }, response) => {
    const request = `${method} ${url}`;
    const body = bodyFor(method, url, isClaimed || requests.includes("PUT /b/o/_STARTED"));
    response.writeHead(body === undefined ? 404 : 200).flushHeaders();
    if (requests.push(request) - 1 === point) stalled.resolve({ request, finish: () => response.end(body) });
    else response.end(body);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => {
    vi.useRealTimers();
    vi.restoreAllMocks();
    server.close().closeAllConnections();
  });
  const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { sink: new S3Sink({ endpoint }, "s3://b/o"), requests, stalled: stalled.promise };
}

const upTo = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

test.each(upTo(15))("a cancellation ends a delivery whose request %i does not finish", async (point) => {
  const { sink, stalled } = await stallingAt(point, false);
  const stop = new AbortController();
  const failure = sink.deliver("job", output, stop.signal).catch((error: unknown) => error);
  await stalled;
  vi.useFakeTimers({ toFake: ["setTimeout"] });
  stop.abort();
  vi.advanceTimersByTime(60_000);
  expect(await failure).toBeInstanceOf(Error);
});

test("s3-output/success-last a cancellation waits for the file that is being published, and publishes no more", async () => {
  const { sink, requests, stalled } = await stallingAt(12, false);
  const stop = new AbortController();
  const failure = sink.deliver("job", output, stop.signal).catch((error: unknown) => error);
  const { request, finish } = await stalled;
  expect(request).toBe("POST /b/o/part-00000?uploadId=");
  stop.abort();
  finish();
  expect(await failure, "not the error of an interrupted request").toBe(stop.signal.reason);
  expect(requests.at(-1)).toBe(request);
});

test.each(upTo(7))("request %i of a withdrawal has its own deadline", async (point) => {
  const { sink, stalled } = await stallingAt(point, true);
  const deadlines: AbortController[] = [];
  vi.spyOn(AbortSignal, "timeout").mockImplementation(() => {
    const deadline = new AbortController();
    deadlines.push(deadline);
    return deadline.signal;
  });
  const failure = sink.withdraw("job").catch((error: unknown) => error);
  await stalled;
  expect(deadlines).toHaveLength(point + 1);
  deadlines[point]?.abort();
  expect(await failure).toMatchObject({ code: "TIMEOUT" });
});

const notImplemented = ({ headers }: MockRequest): MockResponse | undefined =>
  "if-none-match" in headers ? [501, s3Error("NotImplemented")] : undefined;

test("a server without conditional writes gets the output", async () => {
  await using s3 = await MockS3.start();
  s3.intercept = notImplemented;
  await new S3Sink({ endpoint: s3.endpoint }, "s3://b/o").deliver("job", output, undefined);
  expect([...s3.objects].map(([key, bytes]) => `${key} ${bytes.toString()}`)).toEqual([
    "o/part-00000 a",
    "o/_SUCCESS job",
  ]);
});

test("s3-output/claimed without conditional writes, a job whose claim is replaced publishes nothing", async () => {
  await using s3 = await MockS3.start();
  s3.intercept = (request) => {
    if (request.query.has("partNumber")) s3.objects.set("o/_STARTED", Buffer.from("other"));
    return notImplemented(request);
  };
  const delivery = new S3Sink({ endpoint: s3.endpoint }, "s3://b/o").deliver("job", output, undefined);
  await expect(delivery).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
  expect([...s3.objects.keys()]).toEqual(["o/_STARTED"]);
});

test.each([
  ["the same master", []],
  ["another master", ["o/part-00000"]],
])("s3-output/success-last on MinIO, a withdrawal by %s aborts the upload of _SUCCESS", async (who, left) => {
  await using s3 = await MockS3.start();
  s3.listsUploadsByKey = true;
  s3.intercept = ({ method, query }) => (method === "POST" && query.has("uploadId") ? [403] : undefined);
  const open = (): S3Sink => new S3Sink({ endpoint: s3.endpoint }, "s3://b/o");
  const sink = open();
  await expect(sink.deliver("job", output, undefined)).rejects.toThrow("403");
  expect(await (who === "the same master" ? sink : open()).withdraw("job")).toBe("withdrawn");
  expect([...s3.uploads.values()].map(({ key }) => key)).toEqual(left);
});
