/** A dedicated PostgreSQL server for tests: on a free port, with its data in a temporary directory. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { chownSync, existsSync, mkdtempSync, readFileSync, rmSync, statfsSync } from "node:fs";
import { Socket } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { freePorts } from "../../../../test/e2e/lib/free-ports.ts";
import { until } from "../../../../test/e2e/lib/until.ts";

const START_MS = 60_000;
/**
 * Runs the server, and forwards each signal whose name it reads. When this process dies, however it dies, the input
 * ends: then the server stops too, and its directory is removed.
 */
const SUPERVISOR = `
directory=$1; shift; exec 3<&0
"$@" 3<&- & server=$!
{ if read -r signal <&3; then kill -s "$signal" $server
  else kill -s QUIT $server; while kill -s CONT $server; do sleep 0.1; done; rm -rf "$directory"; fi; } 2>/dev/null &
wait $server`;

/** Where `.ci/install-postgresql` and the Debian package `postgresql-17` put the programs of version 17. */
const DIRECTORIES = ["/opt/postgresql-17/bin", "/usr/lib/postgresql/17/bin"];

/** Undefined: there is none. */
export const postgresBinDirectory: string | undefined =
  process.env["ALTHING_POSTGRES_BIN"] ?? DIRECTORIES.find((directory) => existsSync(join(directory, "initdb")));

export const POSTGRES_ADVICE =
  "run bash .ci/install-postgresql, or set ALTHING_POSTGRES_BIN to the programs of version 17";

/** The path of a program such as `initdb`. */
function program(name: string): string {
  if (postgresBinDirectory === undefined) throw new Error(`Cannot find PostgreSQL's ${name}: ${POSTGRES_ADVICE}`);
  return join(postgresBinDirectory, name);
}

/** Makes child processes find its psql and pg_dump before those of the system, which may be too old. */
export function putPostgresOnPath(): void {
  if (postgresBinDirectory !== undefined) process.env["PATH"] = `${postgresBinDirectory}:${process.env["PATH"] ?? ""}`;
}

/**
 * A new server writes a thousand files, which takes half a minute on a busy disk. So tests keep theirs in memory, if
 * there is enough.
 */
const MEMORY = "/dev/shm";
const MEMORY_BYTES = 512 * 2 ** 20;

function defaultDirectory(): string {
  if (!existsSync(MEMORY)) return tmpdir();
  const { bavail, bsize } = statfsSync(MEMORY);
  return bavail * bsize > MEMORY_BYTES ? MEMORY : tmpdir();
}

export interface PostgresServerOptions {
  /** Whether commits are synced to the disk. Tests kill processes, never the machine, so they do without. */
  readonly isSynced?: boolean;
  readonly directory?: string;
  /** Further server settings, such as `max_prepared_transactions`. */
  readonly settings?: Settings;
}

type Settings = Readonly<Record<string, string | number>>;

export class PostgresServer {
  readonly url: string;
  readonly #port: number;
  readonly #directory: string;
  readonly #owner: Owner;
  /** They apply at the next `start`. */
  settings: Settings;
  #paused: readonly number[] = [];
  #child: ChildProcess | undefined;

  private constructor(port: number, directory: string, owner: Owner, settings: Settings) {
    this.#port = port;
    this.#directory = directory;
    this.#owner = owner;
    this.settings = settings;
    this.url = `postgres://althing@127.0.0.1:${port}/postgres`;
  }

  static async start({
    isSynced = false,
    directory = defaultDirectory(),
    settings = {},
  }: PostgresServerOptions = {}): Promise<PostgresServer> {
    const [port = 0] = await freePorts(1);
    const own = mkdtempSync(join(directory, "althing-postgres-"));
    const owner = ownerOf(own);
    const flags = ["-U", "althing", "--auth", "trust", "--no-sync", "-E", "UTF8", "--locale", "C"];
    execFileSync(program("initdb"), ["-D", own, ...flags], {
      ...owner,
      cwd: own,
      stdio: ["ignore", "ignore", "pipe"],
    });
    const server = new PostgresServer(port, own, owner, { fsync: isSynced ? "on" : "off", ...settings });
    await server.start();
    return server;
  }

  /** Starts a standby of this server, for benchmarks. This server knows it as `walreceiver`. */
  async startStandby(): Promise<PostgresServer> {
    const [port = 0] = await freePorts(1);
    const own = mkdtempSync(join(dirname(this.#directory), "althing-postgres-"));
    const owner = ownerOf(own);
    const copy = ["-d", this.url, "-D", own, "--write-recovery-conf", "--checkpoint", "fast"];
    execFileSync(program("pg_basebackup"), copy, { ...owner, cwd: "/", stdio: ["ignore", "ignore", "pipe"] });
    const standby = new PostgresServer(port, own, owner, this.settings);
    await standby.start();
    return standby;
  }

  /** The process id of the server. */
  get pid(): number {
    return Number(readFileSync(join(this.#directory, "postmaster.pid"), "utf8").split("\n")[0]);
  }

  async start(): Promise<void> {
    const settings = {
      port: this.#port,
      listen_addresses: "127.0.0.1",
      unix_socket_directories: "",
      max_connections: 200,
      ...this.settings,
    };
    const args = Object.entries(settings).flatMap(([name, value]) => ["-c", `${name}=${value}`]);
    const command = [
      "-c",
      SUPERVISOR,
      "supervisor",
      this.#directory,
      program("postgres"),
      "-D",
      this.#directory,
      ...args,
    ];
    // Detached, because the test runner kills its process group when it ends, before the directory is removed.
    const options = { ...this.#owner, cwd: "/", detached: true };
    const child = spawn("/bin/sh", command, { ...options, stdio: ["pipe", "ignore", "pipe"] });
    child.stdin.on("error", () => undefined); // the server has exited on its own
    // A test process can end while the server runs: then the server ends too.
    child.unref();
    for (const stream of [child.stdin, child.stderr]) if (stream instanceof Socket) stream.unref();
    let log = "";
    child.stderr.on("data", (text: Buffer) => {
      log = `${log}${text.toString()}`.slice(-4_000);
    });
    this.#child = child;
    child.once("exit", () => {
      if (this.#child === child) this.#child = undefined;
    });
    await until("PostgreSQL", START_MS, () => {
      if (this.#child !== child) throw new Error(`Cannot start PostgreSQL: ${log}`);
      return /ready to accept (read-only )?connections/.test(log) ? true : undefined;
    });
  }

  /** `INT` closes all connections and shuts down cleanly; `QUIT` stops immediately, and the next start recovers. */
  async stop(signal: "INT" | "QUIT" | "KILL" = "INT"): Promise<void> {
    this.resume();
    const child = this.#child;
    if (child === undefined) return;
    child.ref();
    const ended = new Promise((resolve) => child.once("exit", resolve));
    child.stdin?.write(`${signal}\n`);
    await ended;
  }

  /** Sends SIGSTOP to every process of the server. */
  pause(): void {
    const { pid } = this;
    signalAll([pid], "SIGSTOP"); // so that it starts no further process
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8");
    this.#paused = [pid, ...(children.match(/\d+/g) ?? []).map(Number)];
    signalAll(this.#paused, "SIGSTOP");
  }

  resume(): void {
    signalAll(this.#paused, "SIGCONT");
    this.#paused = [];
  }

  /** `kill -9` of every process of the server. */
  async kill(): Promise<void> {
    this.pause();
    signalAll(this.#paused.slice(1), "SIGKILL");
    this.#paused = [];
    await this.stop("KILL");
  }

  async close(): Promise<void> {
    await this.stop("QUIT");
    rmSync(this.#directory, { recursive: true, force: true });
  }
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch {
      // It has exited.
    }
  }
}

let shared: Promise<PostgresServer> | undefined;

/** One server for all test files of this process. It ends with the process. */
export function sharedPostgres(): Promise<PostgresServer> {
  shared ??= PostgresServer.start();
  return shared;
}

export interface Owner {
  readonly uid?: number;
  readonly gid?: number;
}

/** PostgreSQL does not run as root, so then it runs as the user that Debian's package creates for it. */
export function ownerOf(directory: string): Owner {
  if (process.getuid?.() !== 0) return {};
  const idOf = (flag: string): number => Number(execFileSync("id", [flag, "postgres"], { encoding: "utf8" }));
  const owner = { uid: idOf("-u"), gid: idOf("-g") };
  chownSync(directory, owner.uid, owner.gid);
  return owner;
}
