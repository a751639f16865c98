/** Two real mounts of one bucket on one node: POSIX semantics, consistency between clients, options and bad input. */
import { chmodSync, chownSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, it } from "vitest";
import { CLI, runCli } from "../../../src/cli/testing/run-cli.ts";
import { openHttpFiles } from "../../../src/client/http-files.ts";
import { connect } from "../../../src/client.ts";
import type { Files } from "../../../src/fs/files/files.ts";
import { type FileEvent, openEngine, saga } from "../../../src/saga.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { ClusterCertificates } from "../lib/cluster-certificates.ts";
import { fuse } from "../lib/faults/machine.ts";
import { describeWithNeeds, isLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { Mounted } from "../lib/mount/mounted.ts";
import { runTool, tool } from "../lib/s3/tools.ts";

const needs = [fuse, tool("/usr/bin/python3", "python3"), tool("fusermount3", "fuse3")];
const randomOperations = fileURLToPath(new URL("../lib/mount/random-operations.ts", import.meta.url));

/** Python that ends a mount's process and waits for that. It sends no request meanwhile, which would wake the mount. */
const terminate = ({ cli: { child } }: Mounted): string =>
  `import select; process = os.pidfd_open(${child.pid}); os.kill(${child.pid}, signal.SIGTERM); select.select([process], [], [])`;

/** Runs the CLI, and delivers the kernel's first FUSE_WRITE late, as the thread pool of a busy machine can. */
const CLI_WITH_LATE_WRITE = `
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  const { read } = fs;
  let writes = 0;
  fs.read = (...args) => {
    const done = args.pop();
    read(...args, (error, length, buffer) => {
      const isLate = length > 40 && buffer.readUInt32LE(4) === 16 && ++writes === 1;
      if (isLate) setTimeout(done, 500, error, length, buffer);
      else done(error, length, buffer);
    });
  };
  syncBuiltinESMExports();
  await import(${JSON.stringify(CLI)});`;

describeWithNeeds("althing mount", needs, () => {
  let scratch: string;
  let cluster: Cluster;
  let files: Files;
  let endpoint: readonly string[];
  let a: Mounted;
  /** It uses TLS, and has a small cache and other defaults. */
  let b: Mounted;

  const isMounted = (path: string): boolean => readFileSync("/proc/self/mountinfo", "utf8").includes(` ${path} `);

  beforeAll(async () => {
    scratch = mkdtempSync(join(tmpdir(), "althing-mount-"));
    chmodSync(scratch, 0o755);
    const certificates = new ClusterCertificates();
    cluster = await Cluster.start(althingSpec({ certificates }), { ports: await freePorts(2) });
    const address = cluster.node(1).endpoint;
    endpoint = ["--endpoints", address];
    files = openHttpFiles([`http://${address}`]);
    await files.createBucket("data");
    const options = ["--uid", "12", "--gid", "34", "--file-mode", "640", "--dir-mode", "751", "--cache-inodes", "100"];
    [a, b] = await Promise.all([
      Mounted.start("data", join(scratch, "a"), [...endpoint, "--allow-other"]),
      Mounted.start("data", join(scratch, "b"), [...endpoint, "--ca-file", certificates.caFile, ...options]),
    ]);
  });
  afterAll(async () => {
    for (const mounted of [a, b]) mounted?.destroy();
    files?.close();
    await cluster?.close();
    rmSync(scratch, { recursive: true, force: true });
  });

  it.each(isLong ? [1, 2, 3] : [1])("behaves like a local file system, seed %i", async (seed) => {
    const count = isLong ? 2_000 : 400;
    const roots = [scratch, a.path, b.path].map((root) => join(root, `model-${seed}`));
    const output = await a.sh(`"${process.execPath}" "${randomOperations}" ${seed} ${count} ${roots.join(" ")}`);
    expect(output).toBe(`${count} operations agree\n`);
  });

  it("shares one namespace with the file API, and gives its objects the default owner and modes", async () => {
    await files.write("data/uploaded/ü.txt", "hello");
    expect(await b.sh("stat -c '%u:%g %a' uploaded uploaded/ü.txt; echo ' world' >> uploaded/ü.txt")).toBe(
      "12:34 751\n12:34 640\n",
    );
    expect(await files.text("data/uploaded/ü.txt")).toBe("hello world\n");
  });

  it("shows at open what another mount has closed, even with the same size and time", async () => {
    const script = `for i in 1 2 3; do
      echo "v$i" | dd of=c2o conv=notrunc status=none; touch -d @1000 c2o; cat "$B/c2o"
      echo "r$i" > c2o.tmp; mv c2o.tmp replaced; cat "$B/replaced"
    done`;
    expect(await a.sh(script, { B: b.path })).toBe("v1\nr1\nv2\nr2\nv3\nr3\n");
  });

  it("does not write to a file that another mount has renamed, through its cached name", async () => {
    const script = `echo old > rotated; cat "$B/rotated"; mv rotated rotated.1
      echo new > "$B/rotated"; cat rotated.1 rotated`;
    expect(await a.sh(script, { B: b.path })).toBe("old\nold\nnew\n");
  });

  it("keeps an open file that it unlinks by a name that another mount has given to it", async () => {
    const script = `exec 3> held; echo b > taken; mv "$B/held" "$B/taken"; rm taken
      echo c | dd conv=fsync status=none >&3 && echo stored`;
    expect(await a.sh(script, { B: b.path })).toBe("stored\n");
  });

  it("keeps open files usable when another mount moves their directory and removes its old path", async () => {
    const script = `mkdir -p from/moved/sub; echo a > from/moved/sub/seen
      exec 3>> "$B/from/moved/sub/seen" 4> "$B/from/moved/sub/created"
      mv from/moved to0; rmdir from; for i in 0 1 2 3 4 5; do mv to$i to$((i + 1)); done
      echo b >&3; echo c >&4; exec 3>&- 4>&-; cat to6/sub/seen to6/sub/created`;
    expect(await a.sh(script, { B: b.path })).toBe("a\nb\nc\n");
  });

  it("lets exactly one of two mounts create a file with O_EXCL, and both without it", async () => {
    await a.sh("mkdir race");
    const script = `
      for i in range(20):
        if errno_of(os.open, f"race/{i}", os.O_CREAT | os.O_EXCL) is None: print(i)
        os.close(os.open(f"race/shared-{i}", os.O_CREAT | os.O_WRONLY))`;
    const winners = (await Promise.all([a.python(script), b.python(script)])).join("").trim().split("\n");
    expect(winners.map(Number).sort((x, y) => x - y)).toEqual(Array.from({ length: 20 }, (_, i) => i));
  });

  it("loses no line that two mounts append under flock, through descriptors that stay open", async () => {
    const script = `
      fd = os.open("log", os.O_CREAT | os.O_RDWR)
      for i in range(25):
        fcntl.flock(fd, fcntl.LOCK_EX)
        lines = os.pread(fd, 9999, 0).count(b"\\n")
        os.pwrite(fd, b"%d\\n" % lines, os.lseek(fd, 0, os.SEEK_END))
        fcntl.flock(fd, fcntl.LOCK_UN)`;
    await Promise.all([a.python(script), b.python(script)]);
    expect(await files.text("data/log")).toBe(Array.from({ length: 50 }, (_, i) => `${i}\n`).join(""));
  });

  it("does not overwrite another mount's appends", async () => {
    const script = `exec 3>>appended 4>>"$B/appended"; for i in 1 2; do echo a$i >&3; echo b$i >&4; done
      exec 3>&- 4>&-; sort appended`;
    expect(await a.sh(script, { B: b.path })).toBe("a1\na2\nb1\nb2\n");
  });

  it("enforces record locks between mounts, interrupts a wait, and unlocks at close", async () => {
    const script = `
      ours = os.open("locked", os.O_CREAT | os.O_RDWR)
      theirs = os.open(os.environ["B"] + "/locked", os.O_RDWR)
      fcntl.lockf(ours, fcntl.LOCK_EX, 10, 5)
      now = fcntl.LOCK_EX | fcntl.LOCK_NB
      print(errno_of(fcntl.lockf, theirs, now, 1, 14), errno_of(fcntl.lockf, theirs, now, 1, 15))
      query = struct.pack("hhqqi", fcntl.F_RDLCK, 0, 0, 0, 0)
      print(struct.unpack("hhqqi", fcntl.fcntl(theirs, fcntl.F_GETLK, query))[2:4])
      def interrupt(*_): raise OSError(errno.EINTR, "")
      signal.signal(signal.SIGALRM, interrupt)
      signal.setitimer(signal.ITIMER_REAL, 0.3)
      print(errno_of(fcntl.lockf, theirs, fcntl.LOCK_EX))
      os.close(os.dup(ours))
      print(errno_of(fcntl.lockf, theirs, now))`;
    expect(await a.python(script, { B: b.path })).toBe("EAGAIN None\n(5, 10)\nEINTR\nNone\n");
  });

  it("keeps an unlinked file or a removed directory while it is open", async () => {
    const script = `
      os.mkdir("gone")
      fd = os.open("gone/file", os.O_CREAT | os.O_RDWR)
      os.write(fd, b"before ")
      os.unlink("gone/file")
      directory = os.open("gone", os.O_RDONLY)
      os.rmdir("gone")
      os.fchmod(directory, 0o710)
      os.write(fd, b"after")
      os.fsync(fd)
      os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
      print(os.pread(fd, 99, 0), os.fstat(fd).st_nlink, oct(os.fstat(directory).st_mode))`;
    expect(await a.python(script)).toBe("b'before after' 0 0o40710\n");
  });

  it("has extended attributes, holes, mappings and special files, and rejects names that are not UTF-8", async () => {
    const script = `
      fd = os.open("sparse", os.O_CREAT | os.O_RDWR)
      os.write(fd, b"x" * 300000)
      subprocess.run(["fallocate", "-p", "-o", "65536", "-l", "65536", "sparse"], check=True)
      os.posix_fallocate(fd, 0, 400000)
      with mmap.mmap(fd, 0) as pages: pages[0:3] = b"map"
      os.setxattr(fd, "user.ü", b"\\0\\xff")
      os.mkfifo("fifo")
      os.mknod("device", 0o20600, os.makedev(1, 3))
      os.close(fd)
      print(errno_of(os.mkdir, b"\\xff"), errno_of(os.stat, b"\\xff"), errno_of(os.mkdir, "x" * 256))
      os.chdir(os.environ["B"])
      fd = os.open("sparse", os.O_RDONLY)
      print(os.read(fd, 4), os.lseek(fd, 0, os.SEEK_HOLE), os.lseek(fd, 65536, os.SEEK_DATA), os.fstat(fd).st_size)
      print(os.listxattr(fd), os.getxattr(fd, "user.ü"), errno_of(os.getxattr, fd, "user.other"))
      print(oct(os.stat("fifo").st_mode >> 12), os.minor(os.stat("device").st_rdev))`;
    expect((await a.python(script, { B: b.path })).split("\n")).toEqual([
      "EILSEQ ENOENT ENAMETOOLONG",
      "b'mapx' 65536 131072 400000",
      String.raw`['user.ü'] b'\x00\xff' ENODATA`,
      "0o1 3",
      "",
    ]);
  });

  it("unpacks a small file with two changes, and lists more than a page within the limit of cached inodes", async () => {
    await a.sh(`mkdir "$S/tree"; for i in $(seq 20); do echo $i > "$S/tree/$i"; done; tar -C "$S" -cf "$S/t" tree`, {
      S: scratch,
    });
    const counts = (): Promise<number[]> =>
      Promise.all(["create", "write", "setattr"].map((call) => a.metric(`requests_total{call="${call}"}`)));
    const before = await counts();
    await a.sh(`tar -xf "${scratch}/t"`);
    const [creates, writes, changes] = (await counts()).map((count, i) => count - (before[i] ?? 0));
    expect([creates, writes]).toEqual([21, 20]);
    expect(changes).toBeLessThan(20);

    await Promise.all(Array.from({ length: 1_100 }, (_, i) => files.write(`data/many/${i}`, "")));
    expect(await b.sh("ls many | sort -u | wc -l; ls -f many | wc -l")).toBe("1100\n1102\n");
    await expect.poll(() => b.metric("inodes")).toBeLessThan(200);
  });

  // After the test that counts requests: in a bucket with a subscriber, each close sends one more.
  if (isLong) {
    it("starts one run of a subscribed saga when the last writer closes a file", async () => {
      const seen: string[] = [];
      const on = { bucket: "data", prefix: "inbox/" };
      const record = saga("record", { on }, async (ctx, { type, cause, key, size }: FileEvent) => {
        await ctx.step("record", () => void seen.push(`${type} ${cause} ${key} ${size}`));
      });
      await using client = await connect(cluster.endpoints);
      await using _ = await openEngine(client, { sagas: [record] });
      await a.sh(`mkdir inbox; exec 3> inbox/ü.txt 4>> inbox/ü.txt
        printf one >&3; sync inbox/ü.txt; exec 3>&-
        printf two >&4; exec 4>&-`);
      await expect.poll(() => seen, { timeout: 60_000 }).not.toEqual([]);
      await b.sh("cat inbox/ü.txt; rm inbox/ü.txt");
      // The runs of one file are ordered, so an event for a write or a read would come before the deletion.
      await expect.poll(() => seen.at(-1), { timeout: 60_000 }).toMatch(/^deleted/);
      expect(seen).toEqual(["created close inbox/ü.txt 6", "deleted delete inbox/ü.txt 6"]);
    });
  }

  it("enforces modes for other users, and admits them only with --allow-other", async () => {
    await a.sh("echo public > public; echo secret > secret; chmod 600 secret");
    const cat = (path: string): Promise<string> => runTool("cat", [path], { owner: { uid: 4711, gid: 4711 } });
    expect(await cat(join(a.path, "public"))).toBe("public\n");
    await expect(cat(join(a.path, "secret"))).rejects.toThrow("Permission denied");
    await expect(cat(join(b.path, "public"))).rejects.toThrow("Permission denied");
  });

  it("shows a folder's quota in statfs, and reports EDQUOT at fsync and close", async () => {
    await a.sh("mkdir limited");
    await files.setQuota("data/limited/", { bytes: 1024 * 1024 });
    const script = `
      space = os.statvfs("limited")
      fd = os.open("limited/file", os.O_CREAT | os.O_RDWR)
      os.write(fd, b"synced")
      os.fsync(fd)
      errno_of(os.write, fd, bytes(2000000))
      print(space.f_blocks * space.f_frsize, errno_of(os.fsync, fd))
      os.ftruncate(fd, 6)
      errno_of(os.write, fd, bytes(2000000))
      print(errno_of(os.close, fd), open("limited/file").read())`;
    expect(await a.python(script)).toBe("1048576 EDQUOT\nEDQUOT synced\n");
  });

  it("mounts a snapshot of a folder read-only, and ends after umount", async () => {
    await a.sh("mkdir project; echo old > project/file");
    await files.snapshot("data/project/", "monday");
    await a.sh("echo new > project/file");
    using old = await Mounted.start("s3://data/project", join(scratch, "old"), [...endpoint, "--snapshot", "monday"]);
    expect(await old.sh("flock file cat file; touch file 2>&1 || true")).toMatch(/^old\n.*Read-only file system/);
    await runTool("umount", [old.path]);
    expect(await old.ended()).toMatchObject({ code: 0, stderr: "" });
  });

  it("stores buffered writes at SIGTERM, and unmounts although a file is open", async () => {
    using busy = await Mounted.start("data", join(scratch, "busy"), endpoint);
    const script = `
      fd = os.open("unsynced", os.O_CREAT | os.O_WRONLY)
      os.write(fd, b"buffered")
      ${terminate(busy)}
      print(errno_of(os.fstatvfs, fd))`;
    expect(await busy.python(script)).toBe("ENOTCONN\n");
    expect(await busy.ended()).toMatchObject({ code: 0, stderr: "" });
    expect([isMounted(busy.path), await files.text("data/unsynced")]).toEqual([false, "buffered"]);
  });

  it("mount/mappings-stored: stores the dirty pages of a shared mapping at SIGTERM", async () => {
    const script = join(scratch, "late-write.mjs");
    writeFileSync(script, CLI_WITH_LATE_WRITE);
    using mapped = await Mounted.start("data", join(scratch, "mapped"), endpoint, script);
    await mapped.python(`
      fd = os.open("pages", os.O_CREAT | os.O_RDWR)
      os.ftruncate(fd, 1000000)
      pages = mmap.mmap(fd, 0)
      for at in range(0, 1000000, 10000): pages[at] = ord("x")
      ${terminate(mapped)}`);
    expect(await mapped.ended()).toMatchObject({ code: 0, stderr: "" });
    expect((await files.text("data/pages")).replaceAll("\0", "")).toBe("x".repeat(100));
  });

  it("stores buffered writes although SIGHUP is repeated, as when a terminal closes", async () => {
    using hungUp = await Mounted.start("data", join(scratch, "hung-up"), endpoint);
    await hungUp.python(`
      import select
      os.write(os.open("hung-up.txt", os.O_CREAT | os.O_WRONLY), b"buffered")
      process = os.pidfd_open(${hungUp.cli.child.pid})
      while " ${hungUp.path} " in open("/proc/self/mountinfo").read() and not select.select([process], [], [], 0.001)[0]:
          errno_of(signal.pidfd_send_signal, process, signal.SIGHUP)
      select.select([process], [], [])`);
    await hungUp.ended();
    expect([isMounted(hungUp.path), await files.text("data/hung-up.txt")]).toEqual([false, "buffered"]);
  });

  it("exits with 1 if writes are lost at SIGTERM that no program has been informed of", async () => {
    await a.sh("mkdir full");
    await files.setQuota("data/full/", { bytes: 1 });
    using full = await Mounted.start("data/full", join(scratch, "full"), endpoint);
    await full.python(`
      os.write(os.open("file", os.O_CREAT | os.O_WRONLY), b"buffered")
      ${terminate(full)}`);
    expect(await full.ended()).toMatchObject({
      code: 1,
      stderr: expect.stringContaining("Cannot store the buffered writes to 1 file"),
    });
  });

  it("loses nothing synced when it is killed, and names a stale or busy mount point", async () => {
    using killed = await Mounted.start("data", join(scratch, "killed"), endpoint);
    const script = `
      fd = os.open("synced", os.O_CREAT | os.O_WRONLY)
      os.write(fd, b"durable")
      os.fsync(fd)
      os.kill(${killed.cli.child.pid}, signal.SIGKILL)`;
    await killed.python(script);
    await killed.ended();
    expect(await files.text("data/synced")).toBe("durable");
    const [stale, busy, missing] = await Promise.all([
      runCli(["mount", "data", killed.path, ...endpoint]),
      runCli(["mount", "data", a.path, ...endpoint]),
      runCli(["mount", "nothing", join(scratch, "tree"), ...endpoint]),
    ]);
    expect(stale.stderr).toContain(`it is a stale mount, whose process has ended. Next: umount ${killed.path}`);
    expect(busy.stderr).toContain("it is busy: data is mounted there");
    expect(missing.stderr).toContain("Cannot mount nothing: it does not exist");
  });

  it("mounts as an ordinary user, and says so if there is no /dev/fuse", async () => {
    const directory = join(scratch, "user");
    mkdirSync(directory);
    chownSync(directory, 65_534, 65_534);
    writeFileSync(join(scratch, "user.log"), "");
    // In its own namespace, /dev is replaced. The capability lets the user load the program from a private directory.
    const script = `
      mount -t tmpfs none /dev; mknod -m 666 /dev/null c 1 3
      "$@" 2>&1 || true
      mknod -m 666 /dev/fuse c 10 229
      user="setpriv --reuid 65534 --regid 65534 --clear-groups"
      $user --inh-caps +dac_read_search --ambient-caps +dac_read_search "$@" --read-only > user.log &
      until [ -s user.log ]; do kill -0 $!; sleep 0.05; done
      trap "kill $!" ERR
      $user cat user/public
      $user touch user/new 2>&1 || true
      kill -INT $!; wait $!; ls user`;
    const command = [process.execPath, CLI, "mount", "data", directory, ...endpoint];
    const shell = ["--mount", "timeout", "-s", "KILL", "120", "bash", "-ec", script, "-", ...command];
    expect((await runTool("unshare", shell, { cwd: scratch, env: { LC_ALL: "C" } })).split("\n")).toEqual([
      expect.stringContaining("/dev/fuse is not available (ENOENT). Next: run modprobe fuse"),
      "public",
      expect.stringContaining("Read-only file system"),
      "",
    ]);
  });
});
