/** A private MariaDB server for tests, on a free port and with a temporary data directory. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { createConnection } from "mysql2/promise";
import { atExit } from "../../../../test/e2e/lib/at-exit.ts";
import { freePorts } from "../../../../test/e2e/lib/free-ports.ts";
import { until } from "../../../../test/e2e/lib/until.ts";

const program = "/usr/sbin/mariadbd";

/** Tests that need a server are skipped if none is installed. */
export const hasMariadb: boolean = existsSync(program);

export interface MariadbServer {
  readonly url: string;
  /** Starts it again after `kill`. */
  start(): Promise<void>;
  /** `kill -9`. The data stays. */
  kill(): Promise<void>;
  /** Resolves when every thread has stopped. */
  pause(): Promise<void>;
  resume(): void;
  /** Ends the server, and removes its data. */
  stop(): void;
}

export async function startMariadb(database = "saga", flags: readonly string[] = []): Promise<MariadbServer> {
  const [port = 0] = await freePorts(1);
  const directory = mkdtempSync(join(tmpdir(), "althing-mariadb-"));
  // Without grant tables no setup is needed, and any local user may connect.
  const settings = ["--no-defaults", "--skip-grant-tables", `--user=${userInfo().username}`, `--datadir=${directory}`];
  const listen = [`--port=${port}`, "--bind-address=127.0.0.1", `--socket=${join(directory, "s")}`];
  // The log is written at each commit, but not synced: tests kill processes, never the machine.
  const log = ["--innodb-flush-log-at-trx-commit=2", "--innodb-log-file-size=8M"];
  let child: ChildProcess;
  const start = async (): Promise<void> => {
    child = spawn(program, [...settings, ...listen, ...log, ...flags], { stdio: "ignore" });
    await until("MariaDB", 60_000, async () => {
      try {
        const connection = await createConnection(`mysql://root@127.0.0.1:${port}`);
        await connection.query(`create database if not exists ${database}`);
        await connection.end();
        return true;
      } catch {
        return undefined; // it is starting
      }
    });
  };
  const stop = (): void => {
    child.kill("SIGKILL");
    rmSync(directory, { recursive: true, force: true });
  };
  atExit(stop);
  // A server that has created its files cannot recover from a kill before its first checkpoint.
  child = spawn(program, [...settings, ...log, "--bootstrap"], { stdio: "ignore" });
  await once(child, "exit");
  await start();
  return {
    url: `mysql://root@127.0.0.1:${port}/${database}`,
    start,
    kill: async () => {
      if (child.kill("SIGKILL")) await once(child, "exit");
    },
    pause: async () => {
      child.kill("SIGSTOP");
      const tasks = `/proc/${child.pid}/task`;
      const isStopped = (task: string): Promise<boolean> =>
        readFile(join(tasks, task, "stat"), "utf8").then(
          (stat) => stat.includes(") T "),
          () => false,
        );
      const allStopped = async (): Promise<boolean> =>
        (await Promise.all(readdirSync(tasks).map(isStopped))).every(Boolean);
      await until("the pause of MariaDB", 60_000, async () => (await allStopped()) || undefined);
    },
    resume: () => void child.kill("SIGCONT"),
    stop,
  };
}
