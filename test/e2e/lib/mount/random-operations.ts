/**
 * `node random-operations.ts SEED COUNT LOCAL MOUNT OTHER` applies the same random system calls to a local directory
 * and to a mount, and fails at the first different result. Then it compares both trees, and the tree of a second mount.
 */
import { deepStrictEqual } from "node:assert";
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { Prng } from "../../../../src/base/prng.ts";

interface Side {
  readonly root: string;
  readonly descriptors: (number | undefined)[];
}

type Operation = (side: Side) => unknown;

const [seed = "", count = "", local = "", mount = "", other = ""] = process.argv.slice(2);
const random = new Prng(Number(seed));
const { O_RDWR, O_RDONLY, O_CREAT, O_EXCL, O_TRUNC, O_APPEND } = fs.constants;
const NAMES = ["a", "b", "a-1", "ü 名%2F"];
/** Mostly small, but also beyond a request of the kernel, and beyond a batch. */
const SIZES = [10, 10, 5_000, 5_000, 70_000, 70_000, 300_000, 1_500_000];
const LARGE_BYTES = 9_000_000;
const noise = Buffer.from(Uint32Array.from({ length: LARGE_BYTES / 4 + 1_000 }, () => random.u32()).buffer);

const randomSize = (): number => random.below(random.chance(0.03) ? LARGE_BYTES : random.pick(SIZES));
const randomPath = (): string =>
  Array.from({ length: random.pick([1, 1, 1, 2, 2, 3]) }, () => `/${random.pick(NAMES)}`).join("");
const digest = (bytes: Uint8Array): string => `${bytes.length} ${createHash("sha1").update(bytes).digest("hex")}`;

/** The size and links of a directory depend on the file system. */
function described(stats: fs.Stats): string {
  const common = `${stats.mode.toString(8)} ${stats.uid}:${stats.gid}`;
  return stats.isDirectory() ? common : `${common} ${stats.size} ${stats.nlink}`;
}

function randomOperation(): readonly [string, Operation] {
  const [path, target, slot] = [randomPath(), randomPath(), random.below(4)];
  const [offset, size, skip] = [randomSize(), randomSize(), random.below(4_000)];
  const mode = random.pick([0o600, 0o755, 0o2775]);
  const flags = random.pick([O_RDONLY, O_RDWR, O_RDWR | O_CREAT | random.pick([0, 0, O_EXCL, O_TRUNC, O_APPEND])]);
  const withFile =
    (use: (fd: number) => unknown): Operation =>
    (side) => {
      const fd = side.descriptors[slot];
      return fd === undefined ? undefined : use(fd);
    };
  const close: Operation = (side) => {
    withFile(fs.closeSync)(side);
    side.descriptors[slot] = undefined;
  };
  const open =
    (how: number): Operation =>
    (side) => {
      const fd = fs.openSync(side.root + path, how, mode);
      close(side);
      side.descriptors[slot] = fd;
    };
  const read = withFile((fd) => {
    const buffer = Buffer.alloc(size);
    return digest(buffer.subarray(0, fs.readSync(fd, buffer, 0, size, offset)));
  });
  const write = withFile((fd) => fs.writeSync(fd, noise, skip, size, offset));
  const operations: Readonly<Record<string, readonly [weight: number, Operation]>> = {
    open: [3, open(flags)],
    create: [4, open(O_RDWR | O_CREAT)],
    close: [1, close],
    write: [8, write],
    read: [6, read],
    ftruncate: [2, withFile((fd) => fs.ftruncateSync(fd, offset))],
    fsync: [1, withFile(fs.fsyncSync)],
    fstat: [3, withFile((fd) => described(fs.fstatSync(fd)))],
    fchmod: [1, withFile((fd) => fs.fchmodSync(fd, mode))],
    futimes: [
      1,
      withFile((fd) => {
        fs.futimesSync(fd, offset, size);
        return fs.fstatSync(fd).mtimeMs;
      }),
    ],
    readFile: [2, ({ root }) => digest(fs.readFileSync(root + path))],
    lstat: [2, ({ root }) => described(fs.lstatSync(root + path))],
    lchown: [1, ({ root }) => fs.lchownSync(root + path, slot, skip)],
    mkdir: [3, ({ root }) => fs.mkdirSync(root + path, mode)],
    rmdir: [2, ({ root }) => fs.rmdirSync(root + path)],
    readdir: [1, ({ root }) => fs.readdirSync(root + path).sort()],
    unlink: [3, ({ root }) => fs.unlinkSync(root + path)],
    rename: [4, ({ root }) => fs.renameSync(root + path, root + target)],
    link: [2, ({ root }) => fs.linkSync(root + path, root + target)],
    symlink: [1, ({ root }) => fs.symlinkSync(target.slice(1), root + path)],
  };
  const weighted = Object.entries(operations).flatMap(([name, [weight, run]]) =>
    Array.from({ length: weight }, () => [name, run] as const),
  );
  const [name, run] = random.pick(weighted);
  return [`${name} ${JSON.stringify({ path, target, slot, offset, size, flags })}`, run];
}

function outcome(run: Operation, side: Side): unknown {
  try {
    return run(side);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code;
  }
}

function tree(directory: string): unknown {
  const entries = fs.readdirSync(directory).sort();
  return entries.map((name) => {
    const path = `${directory}/${name}`;
    const stats = fs.lstatSync(path);
    if (stats.isDirectory()) return [name, described(stats), tree(path)];
    return [name, described(stats), stats.isFile() ? digest(fs.readFileSync(path)) : fs.readlinkSync(path)];
  });
}

const [expected, actual] = [local, mount].map((root): Side => ({ root, descriptors: [] })) as [Side, Side];
const history: string[] = [];
for (const { root } of [expected, actual]) fs.mkdirSync(root);
for (let step = 0; step < Number(count); step++) {
  const [text, run] = randomOperation();
  const result = outcome(run, expected);
  history.push(`${step}: ${text} -> ${JSON.stringify(result)}`);
  const seen = outcome(run, actual);
  deepStrictEqual(seen, result, `seed ${seed}:\n${history.slice(-12).join("\n")}\nbut got ${JSON.stringify(seen)}`);
}
for (const fd of actual.descriptors) if (fd !== undefined) fs.closeSync(fd);
deepStrictEqual(tree(mount), tree(local));
deepStrictEqual(tree(other), tree(local));
process.stdout.write(`${history.length} operations agree\n`);
