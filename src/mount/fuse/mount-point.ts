/**
 * Attaches /dev/fuse to a directory, and detaches it. Node.js has no mount(2), so root runs mount(8), and other users
 * run the setuid program fusermount3 (design/files.md#the-mount).
 */
import { spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, realpathSync, statfs, statfsSync, statSync, writeFileSync } from "node:fs";
import { type FileHandle, open } from "node:fs/promises";
import { endianness } from "node:os";
import { resolve } from "node:path";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { hasErrno } from "../../host/system-error.ts";
import { TRANSFER_BYTES_MAX } from "./protocol.ts";

export interface AttachOptions {
  /** What `mount` and `df` show as the device. */
  readonly source: string;
  readonly readOnly: boolean;
  readonly allowOther: boolean;
}

const DEVICE = "/dev/fuse";
/** open(2). Node.js lacks the constant. */
const O_PATH = 0o10000000;
const recvmsgNumbers: Readonly<Record<string, number>> = { x64: 47, arm64: 212, riscv64: 212, loong64: 212 };

/**
 * fusermount3 returns its descriptor over a socket, from which Node.js cannot receive it. This script receives it, and
 * connects descriptor 3, the caller's own /dev/fuse, to the same mount with the ioctl FUSE_DEV_IOC_CLONE.
 */
const FUSERMOUNT_SCRIPT = String.raw`
  use Socket;
  my ($recvmsg, @arguments) = @ARGV;
  open(my $device, "+<&=", 3) or die "open: $!\n";
  $^F = 1000;
  socketpair(my $receiver, my $sender, AF_UNIX, SOCK_STREAM, 0) or die "socketpair: $!\n";
  $ENV{_FUSE_COMMFD} = fileno($sender);
  my $status = system("fusermount3", @arguments);
  die "fusermount3 is not installed (Debian: fuse3)\n" if $status == -1;
  exit 1 if $status != 0;
  my $data = "\0";
  my $rights = "\0" x 24;
  my $iovec = pack("P Q", $data, 1);
  my $msghdr = pack("x16 P Q P Q x8", $iovec, 1, $rights, 24);
  exit 0 if syscall($recvmsg + 0, fileno($receiver), $msghdr, 0) == 1
    && ioctl($device, 0x8004e500, my $mounted = substr($rights, 16, 4));
  warn "cannot take over the descriptor of fusermount3: $!\n";
  system("fusermount3", "-uz", "--", $arguments[-1]);
  exit 1;
`;

const isRoot = (): boolean => process.geteuid?.() === 0;

export class MountPoint {
  /** Absolute, without symbolic links. */
  readonly path: string;
  /** The device number of the mount, once it is attached. */
  #device: string | undefined;
  /** The root of the mount, which has no path after `detach`. */
  #root: FileHandle | undefined;

  /** Fails unless `directory` can be mounted on. Changes nothing. */
  constructor(directory: string) {
    this.path = resolve(directory);
    if (process.platform !== "linux" || endianness() !== "LE") {
      throw this.#error("CONFIG_INVALID", "mounting needs Linux on a little-endian CPU", "use althing fs, or S3");
    }
    const unmount = `${isRoot() ? "umount" : "fusermount3 -u"} ${shellWord(this.path)}`;
    try {
      statfsSync(this.path); // unlike stat, never cached
      this.path = realpathSync(this.path);
    } catch (error) {
      if (!hasErrno(error)) throw error;
      if (error.code === "ENOENT")
        throw this.#error("NOT_FOUND", "it does not exist", `mkdir -p ${shellWord(this.path)}`);
      if (error.code !== "ENOTCONN") throw error;
      throw this.#error("CONFLICT", "it is a stale mount, whose process has ended", `${unmount}, then mount again`);
    }
    const mounted = this.#mounted();
    if (mounted !== undefined) {
      const next = `choose another directory, or unmount it: ${unmount}`;
      throw this.#error("CONFLICT", `it is busy: ${mounted.source} is mounted there`, next);
    }
    if (!statSync(this.path).isDirectory()) {
      throw this.#error("CONFIG_INVALID", "it is not a directory", "choose an empty directory");
    }
    closeSync(this.#openDevice());
  }

  /** Mounts, and returns the descriptor from which the kernel's requests are read. */
  async attach({ source, readOnly, allowOther }: AttachOptions): Promise<number> {
    const options = ["default_permissions", "nosuid", "nodev", "noatime", readOnly ? "ro" : "rw"];
    if (allowOther) options.push("allow_other");
    const fd = this.#openDevice();
    const failure = await (isRoot() ? this.#mountAsRoot(fd, source, options) : this.#mountAsUser(fd, source, options));
    this.#device = this.#mounted()?.device;
    if (failure === undefined) return fd;
    closeSync(fd);
    const next = isRoot()
      ? "a container needs --cap-add SYS_ADMIN --device /dev/fuse"
      : "install fuse3 and perl, and choose a directory that you own";
    throw this.#error("ACCESS_DENIED", failure, next);
  }

  /** Raises the kernel's read-ahead from 128 KiB to the largest request. Only root can, and only after `init`. */
  raiseReadAhead(): void {
    try {
      writeFileSync(`/sys/class/bdi/${this.#device}/read_ahead_kb`, String(TRANSFER_BYTES_MAX / 1024));
    } catch (error) {
      if (!hasErrno(error)) throw error;
    }
  }

  /** Removes the mount from the directory tree, even if it is in use. Returns the reason if that fails. */
  async detach(): Promise<string | undefined> {
    if (!this.#isAttached) return undefined;
    this.#root = await open(this.path, O_PATH).catch(() => undefined);
    return isRoot()
      ? await run("umount", ["--lazy", "--no-canonicalize", "--internal-only", this.path])
      : await run("fusermount3", ["-uz", "--", this.path]);
  }

  /**
   * Makes the kernel write back its dirty pages, after `detach`. Returns the reason if that fails. A child process
   * waits for them, because this one could not be killed while one of its threads did.
   *
   * syncfs(2) may only queue the write requests. The root is named twice, because the request that opens it again
   * follows them in that queue. So if any page was dirty, at least one has arrived when this returns.
   */
  async sync(): Promise<string | undefined> {
    if (this.#root === undefined) return "another program has unmounted the directory";
    return await run("sync", ["-f", "/proc/self/fd/3", "/proc/self/fd/3"], this.#root.fd);
  }

  /** Makes the kernel send a request, from the thread pool. It cannot after an external `umount --lazy`. */
  wake(): void {
    if (this.#root !== undefined) statfs(`/proc/self/fd/${this.#root.fd}`, () => undefined);
    else if (this.#isAttached) statfs(this.path, () => undefined);
  }

  /** Frees what `detach` has kept for `wake`. */
  async close(): Promise<void> {
    await this.#root?.close();
  }

  /** After an external `umount --lazy`, the directory may have another mount. */
  get #isAttached(): boolean {
    return this.#mounted()?.device === this.#device;
  }

  #mountAsRoot(fd: number, source: string, options: readonly string[]): Promise<string | undefined> {
    const all = ["fd=3", "rootmode=40000", "user_id=0", `group_id=${process.getegid?.()}`, ...options].join(",");
    const flags = ["--no-canonicalize", "--internal-only", "-t", "fuse.althing", "-o", all];
    return run("mount", [...flags, "--source", source, "--target", this.path], fd);
  }

  async #mountAsUser(fd: number, source: string, options: readonly string[]): Promise<string | undefined> {
    const recvmsg = recvmsgNumbers[process.arch];
    if (recvmsg === undefined) return `only root can mount on ${process.arch}`;
    const all = [...options, "subtype=althing", `fsname=${source.replace(/[\\,]/g, "\\$&")}`].join(",");
    return await run("perl", ["-e", FUSERMOUNT_SCRIPT, String(recvmsg), "-o", all, "--", this.path], fd);
  }

  #openDevice(): number {
    try {
      return openSync(DEVICE, "r+");
    } catch (error) {
      if (!hasErrno(error)) throw error;
      if (error.code === "EACCES" || error.code === "EPERM") {
        const next = `mount as root, or run chmod 666 ${DEVICE}; a container needs --device ${DEVICE}`;
        throw this.#error("ACCESS_DENIED", `this user may not open ${DEVICE}`, next);
      }
      const next = `run modprobe fuse; a container needs --device ${DEVICE}`;
      throw this.#error("NOT_FOUND", `${DEVICE} is not available (${error.code})`, next);
    }
  }

  /** The topmost mount on this directory (proc(5), `mountinfo`). */
  #mounted(): { readonly device: string; readonly source: string } | undefined {
    const unescaped = (field = ""): string =>
      field.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)));
    const fields = readFileSync("/proc/self/mountinfo", "utf8")
      .split("\n")
      .map((line) => line.split(" "))
      .findLast((line) => unescaped(line[4]) === this.path);
    return fields && { device: fields[2] ?? "", source: unescaped(fields[fields.indexOf("-") + 2]) };
  }

  #error(code: ErrorCode, reason: string, next: string): AlthingError {
    return new AlthingError(code, `Cannot mount on ${this.path}: ${reason}`, { details: { next } });
  }
}

/** Runs a program, with `fd` as its descriptor 3. Returns its error message if it fails. */
function run(program: string, args: readonly string[], fd?: number): Promise<string | undefined> {
  return new Promise((done) => {
    // Detached, so that a second Ctrl-C does not end it.
    const child = spawn(program, args, { stdio: ["ignore", "ignore", "pipe", fd ?? "ignore"], detached: true });
    let message = "";
    child.stderr?.on("data", (chunk: Buffer) => (message += chunk.toString()));
    child.on("error", (error) => done(`${program} did not start (${error.message})`));
    child.on("close", (code) => {
      const [reason = ""] = message.split("\n", 1);
      done(code === 0 ? undefined : reason === "" ? `${program} failed` : reason.replace(/\.$/, ""));
    });
  });
}
