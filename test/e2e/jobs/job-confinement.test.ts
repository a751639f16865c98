/** Hostile jobs of an unprivileged user, on a real node with bubblewrap. */
import { spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { jsonLines, runCli } from "../../../src/cli/testing/run-cli.ts";
import { openHttpFiles } from "../../../src/client/http-files.ts";
import type { Files } from "../../../src/fs/files/files.ts";
import { probeConfinement, sandboxCommand } from "../../../src/host/job-sandbox.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { syscallFilter } from "../../../src/host/syscall-filter.ts";
import { JobClient } from "../../../src/jobs/cluster/job-client.ts";
import type { RunJobOptions } from "../../../src/jobs/job-options.ts";
import { runJobFile } from "../../../src/jobs/run-job.ts";
import { permissionsOf } from "../../../src/server/testing/secured-node.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";

const hostile = fileURLToPath(new URL("../../../src/jobs/testing/hostile-job.ts", import.meta.url));
const SLOW = { timeout: 60_000 };

test("sandbox/own-files a machine without bubblewrap says why it cannot confine", async () => {
  expect(await probeConfinement("/nowhere")).toMatchObject({ type: "none", reason: expect.any(String) as unknown });
});

whenInstalled((await probeConfinement()).type === "bubblewrap", "confined jobs need bubblewrap", () => {
  let cluster: Cluster;
  let files: Files;
  let token = "";
  let outputs = 0;
  const url = (): string => `http://${cluster.node(1).endpoint}`;
  const data = (): string => join(cluster.node(1).plan.folder, "data");
  const administer = async (path: string, body: object): Promise<Readonly<Record<string, string>>> => {
    const response = await fetch(`${url()}/_althing/v1/${path}`, { method: "POST", body: JSON.stringify(body) });
    expect(response.status).toBe(200);
    return (await response.json()) as Readonly<Record<string, string>>;
  };
  const run = (attack: string, more: RunJobOptions = {}) => {
    const params = { attack, data: data(), url: url(), pid: String(cluster.node(1).process.pid) };
    const paths = { input: "own/in", output: `own/out-${outputs++}` };
    return runJobFile(hostile, {
      ...paths,
      params,
      endpoints: [url()],
      token,
      where: "nodes",
      maxAttempts: 1,
      ...more,
    });
  };
  const findings = async (more: RunJobOptions = {}): Promise<Readonly<Record<string, string>>> => {
    const text = await files.text(`${(await run("probe", more)).output}/part-00000`);
    return Object.fromEntries(
      text
        .trim()
        .split("\n")
        .map((line) => line.split("\t") as [string, string]),
    );
  };

  beforeAll(async () => {
    cluster = await Cluster.start(althingSpec(), { ports: await freePorts(2) });
    files = openHttpFiles([url()]);
    for (const bucket of ["own", "other"]) await files.createBucket(bucket);
    for (const path of ["own/in/one", "own/in-private", "other/secret"]) await files.write(path, "line\n");
    const permissions = permissionsOf(["submit queue:default", "submit,network queue:online", "all bucket:own"]);
    await administer("users", { name: "mallory", permissions });
    token = (await administer("users/mallory/tokens", {}))["token"] ?? "";
  });
  afterAll(async () => {
    files.close();
    await cluster.close();
  });

  test("sandbox/own-files, sandbox/no-network and sandbox/own-processes a job reaches only its input and output", async () => {
    const first = await findings();
    expect(first).toEqual({
      "read the data directory": "ENOENT",
      "read it through a link": "ENOENT",
      "read it through /proc": "ENOENT",
      "count the inherited files of the node": "0", // sandbox/no-inherited-files
      "read /etc/passwd": "ENOENT",
      "write to Althing's code": "EROFS",
      "write to the map output": "EROFS",
      "write to /proc": "EROFS", // sandbox/no-kernel-settings
      "change the kernel's settings": expect.stringMatching(/^(EROFS|EACCES)$/) as unknown,
      "write its own files": "done",
      "run a program": "done",
      "connect to the port": "ECONNREFUSED",
      "signal the node": "ESRCH",
      "count other processes": "0",
      "read its input": "200",
      "read another file of its user": "403",
      "read another bucket": "403",
      "read without a token": "401",
      "list the jobs": "403",
      "call etcd": "404",
      "get its priority": "5",
    });
    expect(cluster.node(1).process.running).toBe(true);
    const work = join(data(), "jobs/work");
    const workspaces = (): readonly string[] => readdirSync(work).filter((name) => !name.endsWith(".sock"));
    await expect.poll(workspaces, SLOW).toEqual([expect.stringMatching(/^next-/)]);
    const [prepared = ""] = workspaces();
    expect(await findings(), "job-workspace/same-sandbox").toEqual(first);
    await expect.poll(workspaces, { ...SLOW, message: "job-workspace/one-job" }).not.toContain(prepared);
    const status = await runCli(["status", "--json", "--endpoints", url()]);
    expect(JSON.stringify(jsonLines(status.stdout))).toContain('"jobConfinement":"bubblewrap"');
  });

  test("a job gets the network only if it says so and may", async () => {
    await expect(run("probe", { network: true })).rejects.toMatchObject({ code: "ACCESS_DENIED" });
    const online = { network: true, queue: "online" };
    await expect(run("probe", online), "job-access/no-guest-task").rejects.toThrow("auth enable");
    await administer("users", { name: "operator", admin: true });
    const adminToken = (await administer("users/operator/tokens", {}))["token"] ?? "";
    expect(await findings({ ...online, token: adminToken })).toMatchObject({
      "connect to the port": "done",
      "read the data directory": "ENOENT",
      "signal the node": "ESRCH",
    });
  });

  test.each([
    ["stored-runs/regular-files", "link", "run-0 is not a regular file"],
    ["executor/untrusted-reports", "garbage", "It sent an invalid report"],
    ["its memory limit", "grow", "It needs more than 384 MiB of memory"],
    ["executor/bounded-usage", "spread", "It needs more than 384 MiB of memory"],
  ])("%s fails the job, and not the worker", async (_, attack, reason) => {
    await expect(run(attack, { memoryMb: 64 })).rejects.toThrow(reason);
    expect(cluster.node(1).process.logTail()).not.toContain("job-worker-failed");
  });

  test("sandbox/no-keyrings the three calls of keyrings fail, and their neighbours do not", () => {
    const sandbox = sandboxCommand({ command: [], hasNetwork: false, filterFd: 0 });
    const addKey = process.arch === "x64" ? 248 : 217;
    // The arguments are invalid, so no call has an effect.
    const script = `for (${addKey - 1} .. ${addKey + 3}) { syscall($_, -1, -1, -1, -1, -1); print $! == 13 ? "denied " : "passed " }`;
    const { stdout } = spawnSync("bwrap", [...sandbox, "--", "/usr/bin/perl", "-e", script], {
      input: syscallFilter(),
    });
    expect(String(stdout)).toBe("passed denied denied denied passed ");
  });

  test("job-grants/current and executor/dead-before-cleanup a revocation fails the job, and ends all its processes", async () => {
    const canary = join(data(), "canary");
    writeFileSync(canary, "");
    const { job = "" } = await run("linger", { detach: true });
    const jobs = new JobClient({ urls: [url()] });
    await expect.poll(() => jobs.lines(job), SLOW).toContain("lingering");
    const lingering = (): readonly string[] =>
      readdirSync("/proc").filter((pid) => {
        try {
          return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`linger\0${data()}`);
        } catch {
          return false; // it is no process, or has just exited
        }
      });
    expect(lingering()).not.toEqual([]);
    await administer("users/mallory/revoke", { permissions: permissionsOf(["submit queue:default"]) });
    await expect.poll(async () => (await jobs.view(job)).state.reason, SLOW).toContain("lacks the permission submit");
    await expect.poll(lingering, SLOW).toEqual([]);
    await expect.poll(() => files.exists(`own/.althing-job-${job}/program.json`), SLOW).toBe(false);
    expect(existsSync(canary)).toBe(true);
  });
});
