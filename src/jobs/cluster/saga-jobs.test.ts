/** `ctx.job` with real jobs on an embedded node. A crash at every point: `saga/run/job-step.test.ts`. */
// @slow
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { type EmbeddedNode, start } from "../../althing.ts";
import { connect } from "../../client.ts";
import { openEngine, saga } from "../../saga.ts";
import { JobClient } from "./job-client.ts";
import { SagaJobs } from "./saga-jobs.ts";

const PATIENT = { timeout: 200_000, interval: 100 };
let folder: string;
let node: EmbeddedNode;
let token: string;
let jobs: JobClient;

const report = saga("report", (ctx, params: { readonly mode: string }) =>
  ctx.job("count", join(folder, "count.ts"), { input: "books/in", output: `books/${ctx.run}`, params }),
);

beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "althing-saga-jobs-"));
  const job = `import { job, lines, sum } from "althing/mapreduce";
    export default job({
      input: lines(),
      async map(line, emit, { params }) {
        if (params.mode === "slow") await new Promise((resolve) => setTimeout(resolve, 600_000));
        emit(line, 1);
      },
      reduce: sum(),
    });`;
  await writeFile(join(folder, "count.ts"), job);
  node = await start({ dir: join(folder, "node"), jobSlots: 1 });
  token = (await readFile(join(folder, "node", "admin.token"), "utf8")).trim();
  jobs = new JobClient({ urls: node.endpoints, credentials: { token } });
  await node.files.createBucket("books");
  await node.files.write("books/in/one.txt", "Njála\nEgla\nNjála\n");
}, 120_000);

afterAll(async () => {
  await node.close();
  await rm(folder, { recursive: true, force: true });
}, 120_000);

const running = () =>
  vi.waitFor(
    async () => (await jobs.list(10)).find(({ state }) => state.status === "running") ?? expect.fail(),
    PATIENT,
  );

test("an embedded engine submits a job, and a remote one takes over the run and receives the result", async () => {
  const first = await openEngine(node, { sagas: [report] });
  const { id } = await first.start(report, { mode: "fast" }, { id: "monday" });
  const job = await vi.waitFor(async () => (await jobs.list(10))[0]?.header.id ?? expect.fail(), PATIENT);
  await first.close();
  await using client = await connect(node.address, { token });
  await using second = await openEngine(client, { sagas: [report] });
  expect(await second.run(id).result()).toMatchObject({ job, output: "books/monday" });
  expect(await node.files.text("books/monday/part-00000")).toBe("Egla\t1\nNjála\t2\n");
  expect(await jobs.list(10)).toHaveLength(1);
  // As a stalled process would, after the job exists
  const late = jobs.beginUpload({ id: job, staging: `books/.althing-job-${job}` });
  await expect(late).rejects.toMatchObject({ code: "ALREADY_EXISTS" });
}, 400_000);

test("a remote engine submits a job, and cancels it with its run", async () => {
  await using client = await connect(node.address, { token });
  await using engine = await openEngine(client, { sagas: [report] });
  const run = await engine.start(report, { mode: "slow" }, { id: "tuesday" });
  const { header } = await running();
  await run.cancel();
  await expect(run.result()).rejects.toMatchObject({ code: "SAGA_ABORTED" });
  expect(await new SagaJobs({ urls: node.endpoints }).find(header.id)).toMatchObject({ type: "cancelled" });
}, 400_000);

test("saga-job/fenced: a submission that is abandoned after its confirmation fails", async () => {
  const runner = new SagaJobs({ urls: node.endpoints });
  const id = "ab".repeat(12);
  const submitter = { signal: new AbortController().signal, confirm: () => runner.abandon(id) };
  const submitted = runner.submit(id, join(folder, "count.ts"), { input: "books/in", output: "books/late" }, submitter);
  await expect(submitted).rejects.toMatchObject({ code: "CONFLICT" });
  expect(await runner.find(id)).toBeUndefined();
}, 400_000);

test("start() rejects job slots for a node that could not run jobs", async () => {
  await expect(start({ memory: true, jobSlots: 1 })).rejects.toMatchObject({ details: { field: "jobSlots" } });
});
