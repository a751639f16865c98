/**
 * A shortage of file descriptors. A process or thread that cannot start fails its caller only, and the next attempt
 * works. Disk operations wait.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { confinementProbe } from "./job-hosting.ts";

const urlOf = (name: string): string => JSON.stringify(new URL(`../${name}`, import.meta.url).href);

function scratch(): string {
  const directory = mkdtempSync(join(tmpdir(), "althing-spawn-"));
  onTestFinished(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

/** Runs a module in which `exhaust` takes all free descriptors and `release` returns them. Returns what it prints. */
function run(body: string): string {
  const directory = scratch();
  const script = `
    import { closeSync, openSync, writeFileSync } from "node:fs";
    const directory = ${JSON.stringify(directory)};
    const held = [];
    const print = (text) => writeFileSync(1, text + "\\n");
    const exhaust = () => { try { for (;;) held.push(openSync("/dev/null")); } catch {} };
    const release = () => held.splice(0).forEach((fd) => closeSync(fd));
    ${body}`;
  const file = join(directory, "script.mjs");
  writeFileSync(file, script);
  const args = ["-c", 'ulimit -n 256 && exec "$@"', "sh", process.execPath, file];
  const { status, stdout, stderr } = spawnSync("sh", args, { encoding: "utf8", timeout: 50_000 });
  expect(status, stderr).toBe(0);
  return stdout.trim();
}

test("writes and syncs wait for a descriptor, so that a brief shortage does not stop the node", () => {
  const output = run(`
    import { awaitDescriptor } from ${urlOf("host/await-descriptor.ts")};
    import { LmdbEngine } from ${urlOf("host/lmdb/lmdb-engine.ts")};
    import { NodeDisk } from ${urlOf("host/node-disk.ts")};
    const disk = new NodeDisk(directory);
    const engine = await LmdbEngine.open(directory + "/engine");
    const put = (key) => engine.write([{ type: "put", key: Uint8Array.of(key), value: new Uint8Array(1e6), isLarge: true }]);
    await put(1);
    for (const operation of [
      () => put(2),
      () => disk.syncDirectory(""),
      () => disk.list(""),
      () => disk.open("segment", { create: true }),
      () => awaitDescriptor(async () => openSync("/dev/null"), 0),
    ]) {
      exhaust();
      const released = new Promise((resolve) => setTimeout(() => resolve(release()), 300));
      print(await operation().then(() => "done", (error) => error.code));
      await released;
    }
    await engine.close();`);
  expect(output.split("\n")).toEqual(["done", "done", "done", "done", "EMFILE"]);
});

test("the job host reports a worker that gets no descriptors", () => {
  const output = run(`
    import children from "node:child_process";
    import { syncBuiltinESMExports } from "node:module";
    import { JobHost } from ${urlOf("jobs/cluster/job-host.ts")};
    import { OpenJobs } from ${urlOf("mapreduce/cluster/open-jobs.ts")};
    const { fork } = children;
    children.fork = (...args) => (exhaust(), process.nextTick(release), fork(...args));
    syncBuiltinESMExports();
    OpenJobs.prototype.exist = async () => true;
    const failed = Promise.withResolvers();
    const host = new JobHost({
      directory: directory + "/work", access: { issueToken: () => "" },
      keyspace: { descriptors: [{}], database: { withValues: () => ({ watch: () => ({ close() {} }) }) } },
      confinement: async () => ({ type: "none" }), observer: { observe: failed.resolve },
    });
    print((await failed.promise).why);
    await host.close();`);
  expect(output).toContain("too many open files");
});

test("closing the job host kills a worker that is suspended", () => {
  const output = run(`
    import children from "node:child_process";
    import { syncBuiltinESMExports } from "node:module";
    import { JobHost } from ${urlOf("jobs/cluster/job-host.ts")};
    import { OpenJobs } from ${urlOf("mapreduce/cluster/open-jobs.ts")};
    const { fork } = children;
    const forked = Promise.withResolvers();
    children.fork = (...args) => {
      const worker = fork(...args);
      worker.kill("SIGSTOP");
      forked.resolve(worker);
      return worker;
    };
    syncBuiltinESMExports();
    OpenJobs.prototype.exist = async () => true;
    const host = new JobHost({
      directory: directory + "/work", access: { issueToken: () => "" },
      keyspace: { descriptors: [{}], database: { withValues: () => ({ watch: () => ({ close() {} }) }) } },
      confinement: async () => ({ type: "none" }), observer: { observe() {} },
    });
    const worker = await forked.promise;
    const later = setTimeout;
    later(() => worker.kill("SIGCONT"), 20_000).unref(); // without the kill, it would outlive the test
    globalThis.setTimeout = (callback, ms) => later(callback, ms / 100);
    await host.close();
    print(worker.signalCode);`);
  expect(output).toBe("SIGKILL");
});

test.each(["undefined", '{ command: ["sh"], runsDirectory: directory }'])(
  "an executor that gets no descriptors reports its exit (sandbox: %s)",
  (sandbox) => {
    const output = run(`
      import { ExecutorProcess } from ${urlOf("jobs/executor-process.ts")};
      exhaust();
      const executor = new ExecutorProcess({ directory, heapMb: 64, sandbox: ${sandbox} }, { onExit: print });
      executor.send({ type: "load" });
      executor.kill("");`);
    expect(output).toMatch(/^Its process did not start: .*too many open files/);
  },
);

test("an engine whose check gets no descriptors is opened without it", () => {
  const output = run(`
    import { openProbed } from ${urlOf("host/lmdb/lmdb-probe.ts")};
    writeFileSync(directory + "/opening", "");
    exhaust();
    closeSync(held.pop());
    print(await openProbed(directory, 0, async () => "opened"));`);
  expect(output).toBe("opened");
});

test("a bcrypt thread may fail to start after its call was canceled", () => {
  const output = run(`
    import { bcrypt } from ${urlOf("host/bcrypt-pool.ts")};
    const cancel = new AbortController();
    process.on("worker", (thread) => (cancel.abort(), thread.emit("error", new Error("EMFILE"))));
    print(await bcrypt("a", "$2a$04$abcdefghijklmnopqrstuu", cancel.signal));`);
  expect(output).toBe("undefined");
});

test("a notification of systemd does not reject if no process can be created", () => {
  const output = run(`
    import { notifySystemd } from ${urlOf("host/sd-notify.ts")};
    process.env.NOTIFY_SOCKET = "/nowhere";
    print(await notifySystemd("x".repeat(4 << 20))); // E2BIG, which is thrown like ENOMEM`);
  expect(output).toBe("undefined");
});

test("SQL is loaded again after its import has failed", () => {
  const output = run(`
    import { LazySqlServer } from ${urlOf("server/lazy-sql-server.ts")};
    const sql = new LazySqlServer({});
    exhaust();
    const first = await sql.databases().catch((error) => error);
    release();
    print(first === await sql.databases().catch((error) => error) ? "kept" : "retried");`);
  expect(output).toBe("retried");
});

test.each([
  "kill -KILL $$",
  "exit 137",
  "echo 'bwrap: Creating new namespace failed: Resource temporarily unavailable' >&2; exit 1",
])("a check of the sandbox that ends with `%s` has no result, and is repeated", async (failure) => {
  const directory = scratch();
  const install = (text: string) => writeFileSync(join(directory, "bwrap"), `#!/bin/sh\n${text}\n`, { mode: 0o755 });
  vi.stubEnv("PATH", directory);
  onTestFinished(() => void vi.unstubAllEnvs());
  const probe = confinementProbe();
  install(failure);
  await expect(probe()).rejects.toMatchObject({ code: "GROUP_OVERLOADED" });
  install("exit 0");
  expect(await probe()).toMatchObject({ type: "bubblewrap" });
});
