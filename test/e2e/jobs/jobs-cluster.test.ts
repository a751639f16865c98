/** Jobs on the nodes of a cluster, with real processes: what they count, and what is left after a node was killed. */
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync, readdirSync, readlinkSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from "vitest";
import { jsonLines, runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { openHttpFiles } from "../../../src/client/http-files.ts";
import { connect } from "../../../src/client.ts";
import { internalDatabase } from "../../../src/database/database.ts";
import type { Files } from "../../../src/fs/files/files.ts";
import { runJobFile } from "../../../src/jobs/run-job.ts";
import { JobStore } from "../../../src/mapreduce/cluster/job-store.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { isLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";

const example = fileURLToPath(new URL("../../../examples/word-count.ts", import.meta.url));

let folder = "";
let cluster: Cluster;
let files: Files;
beforeAll(async () => {
  folder = await mkdtemp(join(tmpdir(), "althing-jobs-"));
  cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
  files = openHttpFiles(cluster.endpoints.map((endpoint) => `http://${endpoint}`));
  await files.createBucket("books");
});
afterAll(async () => {
  files.close();
  await cluster.close();
  await rm(folder, { recursive: true, force: true });
});

const endpoints = (): readonly string[] => ["--endpoints", cluster.endpoints.join()];

const isLinux = existsSync("/proc/self/cwd");

/** Processes whose working folder is there. Only Linux reports that. */
function workingBelow(path: string): readonly string[] {
  if (!isLinux) return [];
  return readdirSync("/proc").filter((pid) => {
    try {
      return readlinkSync(`/proc/${pid}/cwd`).startsWith(path);
    } catch {
      return false; // it is no process, or has just ended
    }
  });
}

/** Each megabyte is a task. */
function textOf(lines: number): string {
  let text = "";
  for (let i = 0; i < lines; i++) text += `w${(i * 7_919) % 1_000} and W${i % 77}, the_${i % 9} end-${i % 5_000}\n`;
  return text;
}

it("job-process/exits-with-node counts words as `tr | sort | uniq -c` does, although the only node that it was informed of is killed meanwhile", async () => {
  const text = textOf(100_000);
  const input = join(folder, "book.txt");
  await writeFile(input, text);
  await files.write("books/in/book.txt", text);
  const job = [
    "job",
    "run",
    example,
    "--input",
    "books/in",
    "--output",
    "books/counts",
    "--json",
    "--quiet",
    "--endpoints",
    cluster.node(2).endpoint,
  ];
  const running = startCli(job, { input: "" });
  await running.waitFor('"event":"progress"');
  const { plan, process } = cluster.node(2);
  if (isLinux) await expect.poll(() => workingBelow(plan.folder).length).toBeGreaterThan(0);
  await process.kill();
  await expect
    .poll(() => workingBelow(plan.folder), {
      message: "job-process/exits-with-node: no process with user code is left",
    })
    .toEqual([]);
  const { code, stdout, stderr } = await running.done;
  expect(stderr).toBe("");
  expect(code).toBe(0);
  const [submitted] = jsonLines(stdout);
  expect(submitted).toMatchObject({ event: "submitted" });

  const script = `tr -cs 'A-Za-z0-9_' '\\n' < ${input} | grep . | LC_ALL=C sort | uniq -c | awk '{ print $2 "\\t" $1 }'`;
  const expected = spawnSync("sh", ["-c", script], { encoding: "utf8", maxBuffer: 64 * 2 ** 20 }).stdout;
  expect(await files.text("books/counts/part-00000")).toBe(expected);
  const names: string[] = [];
  for await (const { path } of files.list("books")) names.push(path);
  expect(names).toEqual(["books/counts/part-00000", "books/in/book.txt"]);

  const runsOf = (node: number): readonly string[] => {
    const runs = join(cluster.node(node).plan.folder, "data/jobs/runs");
    return existsSync(runs) ? readdirSync(runs) : [];
  };
  await expect
    .poll(() => [...runsOf(1), ...runsOf(3)], { message: "job-worker/map-output-cleanup: no runs are left" })
    .toEqual([]);

  const id = String(submitted?.["job"]);
  const shown = await runCli(["job", "show", id, "--json", ...endpoints()]);
  expect(jsonLines(shown.stdout)).toEqual([
    expect.objectContaining({ job: id, status: "done", output: "books/counts" }),
  ]);
});

it("makes rows of the output", async () => {
  await files.write("books/short.txt", "a b a\n");
  const rows = 'keyspace:["counts"]';
  const job = ["job", "run", example, "--input", "books/short.txt", "--output", rows, "--json", ...endpoints()];
  const events = jsonLines((await runCli(job)).stdout);
  expect(events[0]).toMatchObject({ event: "submitted" });
  expect(events.at(-1)).toMatchObject({ event: "done", output: rows });
  const found = await runCli(["db", "get", '["counts","a"]', ...endpoints()]);
  expect(found.stdout.trim()).toBe("2");
});

it("runs programs with their files on the nodes, over an S3 whose key was sent", async () => {
  await writeFile(join(folder, "split.sh"), `#!/bin/sh\ntr "$(cat separator)" '\\n'\n`, { mode: 0o755 });
  await writeFile(join(folder, "separator"), " ");
  const keys: unknown[] = [];
  const s3 = createServer(({ url = "", headers }, response) => {
    keys.push(/Credential=(\w+)/.exec(headers.authorization ?? "")?.[1]);
    const object = "<Contents><Key>a</Key><Size>6</Size><ETag>1</ETag></Contents>";
    response.end(url.includes("list-type") ? `<ListBucketResult>${object}</ListBucketResult>` : "b a b\n");
  }).listen(0, "127.0.0.1");
  await once(s3, "listening");
  onTestFinished(() => void s3.close());
  const endpoint = `http://127.0.0.1:${(s3.address() as AddressInfo).port}`;
  const commands = { mapper: "./split.sh", reducer: "uniq -c", directory: folder, files: ["separator"] };
  const options = {
    input: "s3://other/a",
    output: "books/streamed",
    endpoints: cluster.endpoints,
    s3: { endpoint, accessKey: { id: "mine", secret: "secret" } },
    where: "nodes",
  } as const;
  await expect(runJobFile(commands, options)).rejects.toThrow("only with --send-key");
  const { job = "" } = await runJobFile(commands, { ...options, sendKey: true });
  expect(await files.text("books/streamed/part-00000")).toMatch(/^ *1 a\t\n *2 b\t\n$/);
  expect([...new Set(keys)]).toEqual(["mine"]);
  await using client = await connect(cluster.endpoints);
  expect(await new JobStore(internalDatabase(client.db)).s3Of(job), "the key is deleted").toBeUndefined();
});

it("runs a job that no caller waits for, and cancels it", async () => {
  const slow = join(folder, "slow.ts");
  const helper = "export const wait = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50);";
  await writeFile(join(folder, "helper.ts"), helper);
  const text = join(folder, "text.txt");
  await writeFile(text, "it begins");
  const code = `import { readFileSync } from "node:fs"; import { wait } from "./helper.ts"; import { job, lines, count } from "althing/mapreduce";
    export default job({ name: "slow", input: lines(), sideFiles: { text: ${JSON.stringify(text)} }, reduce: count(),
      map(line, emit, context) {
        if (line === "w0 and W0, the_0 end-0") console.log(readFileSync(context.sideFile("text"), "utf8"));
        wait();
        emit(line, 1);
      } });`;
  await writeFile(slow, code);
  await files.write("books/small.txt", textOf(4_000));
  const job = ["job", "run", slow, "--input", "books/small.txt", "--output", "books/never", "--detach", ...endpoints()];
  const submitted = await runCli(job);
  expect(submitted.stderr).not.toMatch(/error/);
  const id = submitted.stdout.trim();
  const logs = async (): Promise<string> => (await runCli(["job", "logs", id, ...endpoints()])).stdout;
  await expect.poll(logs, { timeout: 60_000, interval: 500 }).toBe("it begins\n");
  const listed = await runCli(["job", "list", "--json", ...endpoints()]);
  expect(jsonLines(listed.stdout)[0]).toMatchObject({ job: id, name: "slow", status: "running" });
  expect((await runCli(["job", "cancel", id, ...endpoints()])).code).toBe(0);
  const status = async (): Promise<unknown> =>
    jsonLines((await runCli(["job", "show", id, "--json", ...endpoints()])).stdout)[0]?.["status"];
  await expect.poll(status, { timeout: 60_000, interval: 500 }).toBe("cancelled");
  expect(await files.exists("books/never/part-00000")).toBe(false);
});

it("ends an iteration when its counter stays at zero, locally and on the nodes", async () => {
  await files.write("books/numbers", '{"key":"é","value":2}\n');
  const halving = fileURLToPath(new URL("../../../src/jobs/testing/halving-job.ts", import.meta.url));
  for (const where of ["here", "nodes"] as const) {
    const output = `books/halved-${where}`;
    await runJobFile(halving, { input: "books/numbers", output, endpoints: cluster.endpoints, where });
    // One round changes the value, one finds no change, and the last one writes the output.
    expect(await files.text(`${output}/part-00000.jsonl`)).toBe('{"key":"é...","value":1}\n');
  }
});

if (isLong) {
  it("table-load/one-transaction appends each row once although the node that loads them is killed", async () => {
    const patient = { timeout: 120_000, interval: 200 };
    for (const { process } of cluster.nodes) if (!process.running) process.start();
    await cluster.ready();
    await using client = await connect(cluster.endpoints);
    // The trigger holds the load open after its rows, until the test inserts a row into `gate`.
    await client.sql.exec(`create table counts (word text, n int); create table gate ();
      create function wait() returns trigger language plpgsql as $$ begin
        if not exists (select from counts) then return null; end if;
        perform pg_advisory_xact_lock_shared(1);
        while not exists (select from gate) loop perform pg_sleep(0.2); end loop;
        return null;
      end $$;
      create trigger wait after insert on counts execute function wait()`);
    await files.write("books/words.txt", Array.from({ length: 3_000 }, (_, i) => `w${i} w${i}\n`).join(""));
    const options = { input: "books/words.txt", output: "table:counts", mode: "append", where: "nodes" } as const;
    const { job = "" } = await runJobFile(example, { ...options, endpoints: cluster.endpoints, detach: true });

    const loaders = () =>
      client.sql<{ node: number }>`select pid / 1048576 as node from pg_locks where locktype = 'advisory'`;
    await expect.poll(loaders, patient).toHaveLength(1);
    const [{ node } = expect.unreachable()] = await loaders();
    await cluster.node(node).process.kill();

    const totals = () => client.sql`select count(*) as rows, count(distinct word) as words, sum(n) from counts`;
    await expect.poll(totals, patient).toMatchObject([{ rows: 0 }]);
    await vi.waitFor(() => client.sql.exec("insert into gate default values"), patient);
    const status = async (): Promise<unknown> =>
      jsonLines((await runCli(["job", "show", job, "--json", ...endpoints()])).stdout)[0]?.["status"];
    await expect.poll(status, { ...patient, interval: 1_000 }).toBe("done");
    expect(await totals()).toMatchObject([{ rows: 3_000, words: 3_000, sum: 6_000 }]);
  });
}
