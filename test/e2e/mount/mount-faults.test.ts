/** Unmodified programs on two mounts of three nodes, while one dies; a lost session or majority; a full disk. */
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { root } from "../../../scripts/lib/repository.ts";
import { openHttpFiles } from "../../../src/client/http-files.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { fuse, loopDevices } from "../lib/faults/machine.ts";
import { describeWithNeeds, isLong, whenLong } from "../lib/faults/needs.ts";
import { SmallDisk } from "../lib/faults/small-disk.ts";
import { freePorts } from "../lib/free-ports.ts";
import { Mounted } from "../lib/mount/mounted.ts";
import { writeTree } from "../lib/s3/site.ts";
import { runTool, tool } from "../lib/s3/tools.ts";

const programs = ["fio", "git", "rsync", "sqlite3"].map((name) => tool(name, name));
const MIB = 1024 * 1024;
const TRANSACTIONS = isLong ? 25 : 4;

describeWithNeeds("althing mount under faults", [fuse, tool("/usr/bin/python3", "python3"), ...programs], () => {
  let scratch: string;
  let cluster: Cluster;
  let endpoints: readonly string[];
  let a: Mounted;
  let b: Mounted;

  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), "althing-mount-"));
    cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6) });
    endpoints = ["--endpoints", cluster.endpoints.join(",")];
    const files = openHttpFiles(cluster.endpoints.map((endpoint) => `http://${endpoint}`));
    await files.createBucket("data");
    files.close();
    const start = (name: string): Promise<Mounted> => Mounted.start("data", join(scratch, name), endpoints);
    [a, b] = await Promise.all([start("a"), start("b")]);
  });
  afterAll(async () => {
    for (const mounted of [a, b]) mounted?.destroy();
    await cluster?.close();
    rmSync(scratch, { recursive: true, force: true });
  });

  whenLong(() => {
    it("runs npm ci", async () => {
      const project = join(scratch, "project");
      mkdirSync(project);
      cpSync(join(root, "node_modules/commander"), join(scratch, "package"), { recursive: true });
      const install = "tar -czf package.tgz -C .. package; echo {} > package.json; npm install --offline package.tgz";
      await runTool("bash", ["-ec", install], { cwd: project });
      await a.sh(`mkdir project; cd project; cp "${project}"/package*.* .; npm ci --offline`);
      await b.sh(`diff -r project/node_modules/commander "${scratch}/package"`);
    });

    it("fences a mount that has lost its session, gives its lock to a waiter, and recovers", async () => {
      const script = `
        fd = os.open("fenced", os.O_CREAT | os.O_RDWR)
        fcntl.flock(fd, fcntl.LOCK_EX)
        os.write(fd, b"stale write")
        os.kill(${a.cli.child.pid}, signal.SIGSTOP)
        with open(os.environ["B"] + "/fenced", "w") as other:
          fcntl.flock(other, fcntl.LOCK_EX)
          other.write("new")
        os.kill(${a.cli.child.pid}, signal.SIGCONT)
        print(errno_of(os.fsync, fd), errno_of(os.write, fd, b"x"), errno_of(os.close, fd))
        with open("fenced", "r+") as again:
          fcntl.flock(again, fcntl.LOCK_EX)
          print(again.read())`;
      expect(await a.python(script, { B: b.path })).toBe("EIO EIO EIO\nnew\n");
      expect(await a.metric("lost_sessions_total")).toBe(1);
    });
  });

  it("runs fio, SQLite on both mounts, git, tar and rsync while their node is killed", async () => {
    writeTree(join(scratch, "tree"), { count: isLong ? 60 : 6, bigBytes: 1_000_000 });
    const commit = "git init -q --template=; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a";
    await runTool("bash", ["-ec", `cp -r tree origin; cd origin; ${commit}; tar -C .. -cf ../tree.tar tree`], {
      cwd: scratch,
    });
    await a.sh(`sqlite3 counter.db "create table t (n integer)"`);
    const insert = "begin immediate; insert into t select count(*) from t; commit;";
    const sqlite = `for _ in {1..${TRANSACTIONS}}; do echo "${insert}"; done | sqlite3 -bail -cmd ".timeout 120000" counter.db`;
    const fio = (job: string): string =>
      `fio --verify=crc32c --verify_state_save=0 --output="$S/fio-$$.log" ${job} --name=job || { cat "$S/fio-$$.log"; false; }`;
    const jobs = [
      `--filename=sequential --rw=write --bs=1m --size=${isLong ? 100 : 24}m`,
      `--filename=random --rw=randwrite --bs=4k --size=${isLong ? 4 : 1}m --fsync=64`,
    ];
    const env = { S: scratch };
    const before = await a.metric("requests_total");
    const messages = (): string[] => [a.cli.stderr(), b.cli.stderr()];
    const earlierMessages = messages();
    let isDone = false;
    const running = Promise.all([
      ...jobs.map((job) => a.sh(fio(job), env)),
      a.sh(sqlite),
      b.sh(sqlite),
      a.sh(`git clone -q --template= "file://$S/origin" clone`, env),
      b.sh(`tar -xf "$S/tree.tar"; rsync -a "$S/tree/" synced`, env),
    ]).finally(() => (isDone = true));
    running.catch(() => undefined);
    await expect.poll(() => a.metric("requests_total")).toBeGreaterThan(before + 40);
    await cluster.node(1).process.kill(); // the first endpoint
    expect(isDone).toBe(false);
    await running;

    await Promise.all([
      ...jobs.map((job) => b.sh(fio(`--verify_only ${job}`), env)),
      b.sh(`git -C clone fsck --strict; diff -r -x .git clone "$S/tree"`, env),
      a.sh(`tar -df "$S/tree.tar"; diff -r synced "$S/tree"`, env),
    ]);
    const check = `sqlite3 counter.db "pragma integrity_check; select count(*), count(distinct n) from t"`;
    expect(await b.sh(check)).toBe(`ok\n${2 * TRANSACTIONS}|${2 * TRANSACTIONS}\n`);
    expect(messages()).toEqual(earlierMessages);
  });

  it("without a majority fails with EIO after the timeout, and lets a waiting process be killed", async () => {
    using impatient = await Mounted.start("data", join(scratch, "impatient"), [...endpoints, "--timeout", "3s"]);
    await cluster.node(2).process.kill();
    // `a` would wait for a minute. The scripts run elsewhere, because even `chdir` needs the cluster.
    const killed = `
      child = subprocess.Popen(["mkdir", "${a.path}/never"])
      time.sleep(1)
      child.kill()
      print(child.wait(timeout=30))`;
    const outputs = await Promise.all([
      impatient.python(`print(errno_of(os.mkdir, "${impatient.path}/never"))`, { MOUNT: scratch }),
      a.python(killed, { MOUNT: scratch }),
    ]);
    expect(outputs).toEqual(["EIO\n", "-9\n"]);
    expect(impatient.cli.stderr()).toContain("failed with EIO: Cannot");
  });
});

whenLong(() => {
  describeWithNeeds("althing mount on a full disk", [fuse, loopDevices, tool("/usr/bin/python3", "python3")], () => {
    it("fails with ENOSPC, keeps what was synced, deletes files, and writes again when there is space", async () => {
      const folder = mkdtempSync(join(tmpdir(), "althing-mount-"));
      using _ = { [Symbol.dispose]: () => rmSync(folder, { recursive: true, force: true }) };
      using disk = SmallDisk.open(join(folder, "node-1"), 128 * MIB);
      const config = join(folder, "althing.json");
      writeFileSync(config, JSON.stringify({ limits: { diskReserveBytes: 16 * MIB }, walSegmentBytes: 4 * MIB }));
      const spec = althingSpec({ flags: ["--config", config] });
      await using cluster = await Cluster.start(spec, { ports: await freePorts(2), folder });
      const { endpoint } = cluster.node(1);
      const files = openHttpFiles([`http://${endpoint}`]);
      await files.createBucket("data").finally(() => files.close());
      using mounted = await Mounted.start("data", join(folder, "mounted"), ["--endpoints", endpoint]);
      await mounted.sh("echo synced > kept; touch large; head -c 2000000 /dev/urandom > doomed");

      disk.fill(14 * MIB);
      const script = `
        fd = os.open("large", os.O_WRONLY)
        def append():
          os.write(fd, os.urandom(2000000))
          os.fsync(fd)
        print(next(filter(None, (errno_of(append) for _ in range(100)))))
        print(errno_of(os.mkdir, "new"), errno_of(os.unlink, "doomed"), open("kept").read(), end="")`;
      expect(await mounted.python(script), mounted.cli.stderr()).toBe("ENOSPC\nENOSPC None synced\n");

      disk.free();
      const write = (): Promise<string> => mounted.sh("head -c 2000000 /dev/zero | dd of=large conv=fsync status=none");
      await expect.poll(() => write().catch(String), { interval: 500 }).toBe("");
      expect(await mounted.metric("lost_sessions_total")).toBe(0);
    });
  });
});
