/**
 * Confines a process with bubblewrap: new user, mount, process, network, IPC and UTS namespaces
 * (design/security.md#the-job-sandbox).
 * Source  bwrap(1); user_namespaces(7); pid_namespaces(7), "The namespace init process".
 *
 * sandbox/own-files. The process sees the system's programs, libraries and Althing's code read-only, and otherwise only
 *     the directories that the caller names. The node's secrets are hidden even if they are below a visible one.
 * sandbox/no-inherited-files. It inherits no open file of the node. LMDB opens its data files without close-on-exec,
 *     and neither Node.js nor bubblewrap closes them, so a task could read and write all data through them.
 * sandbox/no-network. It has only its own loopback interface, unless the caller shares the host's network.
 * sandbox/own-processes. It can neither see nor signal a process outside. All processes inside end with the first one.
 * sandbox/no-kernel-settings. `/proc` is read-only. The kernel lets root write its settings without any capability, and
 *     with `kernel.core_pattern` the task of a node that runs as root could start a program outside the sandbox.
 */
import { execFile } from "node:child_process";
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
} from "node:fs";
import { delimiter, dirname, isAbsolute, join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { AlthingError, messageOf } from "../base/errors.ts";
import { syscallFilter } from "./syscall-filter.ts";
import { hasErrno } from "./system-error.ts";

/** Whether this machine can confine jobs. Plain data, for other processes. */
export type Confinement =
  /** `command`: the path of bubblewrap, and the flags that depend on its version. */
  | { readonly type: "bubblewrap"; readonly command: readonly string[] }
  | { readonly type: "none"; readonly reason: string };

export interface SandboxOptions {
  readonly command: readonly string[];
  readonly hasNetwork: boolean;
  /** The descriptor of the child to which the caller writes `syscallFilter()`. */
  readonly filterFd: number;
  /** Files and directories with secrets, such as the node's data directory. They need not exist. */
  readonly hidden?: readonly string[];
  /** Becomes `/tmp` and `/dev/shm`. A tmpfs would be memory without a limit. */
  readonly temporary?: string | undefined;
  /** Existing absolute paths, which are the same inside. */
  readonly writable?: readonly string[];
  readonly readable?: readonly string[];
}

/** Not all of `/usr`: `/usr/src`, `/usr/local/etc` and `/usr/local/var` hold applications and their secrets. */
const SYSTEM_PATHS = [
  ...["", "/usr", "/usr/local"].flatMap((base) =>
    ["bin", "sbin", "lib", "lib32", "lib64", "libexec", "share"].map((name) => `${base}/${name}`),
  ),
  ...["alternatives", "ld.so.cache", "localtime"].map((name) => `/etc/${name}`),
];
const NETWORK_PATHS = [
  ...["resolv.conf", "hosts", "nsswitch.conf"],
  ...["ssl/certs", "pki/tls/certs", "pki/ca-trust"],
].map((name) => `/etc/${name}`);

const PROBE_MS = 30_000;
/** From `spawn`, a kill (also as bubblewrap's status 128 + 6 or 9), bubblewrap, and the dynamic loader. */
const TRANSIENT =
  /E[MN]FILE|EAGAIN|ENOMEM|SIG(TERM|KILL|ABRT)|status 13[47]|open files|temporarily unavailable|allocate memory|Error 2[34]/;
const O_CLOEXEC = 0o2000000;

/** The program and the arguments that precede `--` and the confined command. */
export function sandboxCommand(options: SandboxOptions): readonly string[] {
  const { command, hasNetwork, filterFd, hidden = [], temporary, writable = [], readable = [] } = options;
  const visible = [...SYSTEM_PATHS, ...(hasNetwork ? NETWORK_PATHS : []), ...codePaths()].filter(existsSync);
  const masks = masksOf(hidden, visible); // sandbox/own-files
  return [
    ...command,
    ...["--unshare-user", "--unshare-pid", "--unshare-ipc", "--unshare-uts", "--unshare-cgroup-try"],
    ...(hasNetwork ? [] : ["--unshare-net"]), // sandbox/no-network
    ...["--die-with-parent", "--cap-drop", "ALL", "--proc", "/proc", "--dev", "/dev"],
    ...["--seccomp", String(filterFd)], // sandbox/no-keyrings
    ...(existsSync("/proc/keys") ? ["--ro-bind", "/dev/null", "/proc/keys"] : []),
    ...(temporary === undefined ? [] : ["--bind", temporary, "/tmp", "--bind", temporary, "/dev/shm"]),
    ...visible.flatMap((path) =>
      isRootLink(path) ? ["--symlink", readlinkSync(path), path] : ["--ro-bind", path, path],
    ),
    ...masks.files.flatMap((path) => ["--ro-bind", "/dev/null", path]),
    ...masks.directories.flatMap((path) => ["--tmpfs", path]),
    ...writable.flatMap((path) => ["--bind", path, path]),
    ...readable.flatMap((path) => ["--ro-bind", path, path]),
    ...["/", "/proc", "/dev", ...masks.directories].flatMap((path) => ["--remount-ro", path]),
  ];
}

/**
 * Closes the descriptors that a child would inherit, except the standard ones (sandbox/no-inherited-files). The process
 * that starts sandboxes calls it first, and must not open LMDB. Node.js opens its own files with close-on-exec.
 */
export function closeInheritedFiles(): void {
  for (const fd of readdirSync("/proc/self/fd").map(Number)) {
    if (fd > 2 && (flagsOf(fd) & O_CLOEXEC) === 0) closeSync(fd);
  }
}

function flagsOf(fd: number): number {
  try {
    const [, octal = "0"] = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${fd}`, "utf8")) ?? [];
    return Number.parseInt(octal, 8);
  } catch (error) {
    if (hasErrno(error) && error.code === "ENOENT") return O_CLOEXEC; // closed meanwhile, like that of the listing
    throw error;
  }
}

/**
 * Starts Node.js in a sandbox, because kernels, containers and security modules can each forbid one. Fails with
 * GROUP_OVERLOADED if the machine lacks the resources to find out: that is no reason to run jobs unconfined.
 */
export async function probeConfinement(path: string = process.env["PATH"] ?? ""): Promise<Confinement> {
  if (process.platform !== "linux") return { type: "none", reason: "only Linux can confine jobs" };
  const directories = path.split(delimiter).filter(isAbsolute);
  const program = directories.map((directory) => join(directory, "bwrap")).find(isExecutable);
  if (program === undefined) return { type: "none", reason: "bubblewrap is not installed" };
  let failure: string | undefined;
  // Nested user namespaces expose more of the kernel. The flag needs bubblewrap 0.8, and a writable /proc/sys.
  for (const command of [[program, "--disable-userns"], [program]]) {
    const sandbox = sandboxCommand({ command, hasNetwork: false, filterFd: 0 });
    failure = await failureOf([...sandbox, "--", process.execPath, "--version"]);
    if (failure !== undefined && TRANSIENT.test(failure)) {
      const next = "retry, raise the node's limits on open files, processes and memory, or use --job-confinement off";
      const message = `Cannot check whether jobs can be confined: ${failure}; no task has started; ${next}`;
      throw new AlthingError("GROUP_OVERLOADED", message);
    }
    if (failure === undefined) return { type: "bubblewrap", command };
  }
  return { type: "none", reason: `bubblewrap fails here (${failure})` };
}

function failureOf([program = "", ...args]: readonly string[]): Promise<string | undefined> {
  return new Promise<string | undefined>((done) => {
    const { stdin } = execFile(program, args, { timeout: PROBE_MS, env: {} }, (error, _, stderr) => {
      if (error === null) done(undefined);
      else if (error.killed === true || stderr.trim() === "") done(`exit status ${error.signal ?? error.code}`);
      else done(stderr.trim().split("\n")[0]);
    });
    stdin?.on("error", () => undefined).end(syscallFilter()); // its exit is reported
  }).catch(messageOf);
}

/** Node.js, this package's code, and the directories in which its dependencies are resolved. */
function codePaths(): readonly string[] {
  // The sources, the built modules and the bundle are all one directory below it.
  const code = resolve(fileURLToPath(new URL("..", import.meta.url)));
  const paths = [code, join(dirname(code), "package.json")];
  for (let at = dirname(code); at !== dirname(at); at = dirname(at)) paths.push(join(at, "node_modules"));
  return [...paths, "/node_modules", process.execPath];
}

/**
 * The paths at which the visible directories would expose `hidden`. A file is hidden with its directory, because a
 * mount on a file ends when that file is replaced, as a renewed key is. The exception is a directory that the process
 * needs, because it is or contains a visible one.
 */
function masksOf(
  hidden: readonly string[],
  visible: readonly string[],
): Readonly<Record<"files" | "directories", readonly string[]>> {
  const roots = visible.filter((path) => !isRootLink(path)).map((path) => ({ path, real: realpathSync(path) }));
  const isNeeded = (directory: string): boolean => roots.some(({ real }) => `${real}/`.startsWith(`${directory}/`));
  const aliases = hidden.filter(existsSync).flatMap((given) => {
    const real = realpathSync(given);
    const secret = statSync(real).isDirectory() || isNeeded(dirname(real)) ? real : dirname(real);
    return roots.flatMap((root) =>
      secret.startsWith(`${root.real}/`) ? root.path + secret.slice(root.real.length) : [],
    );
  });
  const outermost = [...new Set(aliases)].filter((path) => !aliases.some((other) => path.startsWith(`${other}/`)));
  const directories = outermost.filter((path) => statSync(path).isDirectory());
  return { directories, files: outermost.filter((path) => !directories.includes(path)) };
}

/** Such as `/bin`, which points to `usr/bin` on most systems. */
const isRootLink = (path: string): boolean =>
  SYSTEM_PATHS.includes(path) && !path.startsWith("/etc/") && lstatSync(path).isSymbolicLink();

function isExecutable(path: string): boolean {
  try {
    accessSync(path, constants.X_OK);
    return true;
  } catch {
    return false;
  }
}
