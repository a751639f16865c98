/** A PostgreSQL server that archives its WAL with pgBackRest, configured as in `docs/guide/s3.md`. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { ownerOf } from "../../../../src/host/postgres/testing/postgres-server.ts";
import { atExit } from "../at-exit.ts";
import type { S3Site } from "./site.ts";
import { runTool } from "./tools.ts";

/** Debian's pgBackRest does not know version 17. */
export const DEBIAN_POSTGRES = "/usr/lib/postgresql/15/bin";

export interface ArchivedPostgres {
  /** Returns the rows, unaligned. */
  sql(statement: string): Promise<string>;
  pgbackrest(...args: readonly string[]): Promise<string>;
  /** Stops the server, deletes its data, restores the latest backup and starts the server. */
  restore(): Promise<void>;
}

/** Runs the server while `use` runs. The bucket must exist. */
export async function withArchivedPostgres(
  site: S3Site,
  bucket: string,
  use: (server: ArchivedPostgres) => Promise<void>,
): Promise<void> {
  const cwd = mkdtempSync(join(tmpdir(), "althing-pgbackrest-"));
  const owner = ownerOf(cwd);
  const data = join(cwd, "data");
  const config = join(cwd, "pgbackrest.conf");
  const options = { cwd, owner, env: { PGBACKREST_CONFIG: config, PGBACKREST_STANZA: "main", PGUSER: "postgres" } };
  const program = (name: string): string => join(DEBIAN_POSTGRES, name);
  const pgbackrest = (...args: readonly string[]): Promise<string> => runTool("pgbackrest", args, options);
  const start = (): Promise<string> => {
    const settings = `-k ${cwd} -h '' -F -c archive_mode=on -c archive_command='pgbackrest archive-push %p'`;
    return runTool(program("pg_ctl"), ["start", "-D", data, "-l", "log", "-t", "120", "-o", settings], options);
  };
  const stop = (): unknown => spawnSync(program("pg_ctl"), ["stop", "-D", data, "-m", "immediate"], { ...owner, cwd });
  const remove = (): void => {
    stop();
    rmSync(cwd, { recursive: true, force: true });
  };
  const forget = atExit(remove);
  try {
    writeFileSync(join(cwd, "ca.crt"), readFileSync(site.caFile));
    writeFileSync(config, configOf(site, bucket, cwd));
    await runTool(program("initdb"), ["-D", data, "-U", "postgres", "--no-sync", "--locale", "C"], options);
    await start();
    await use({
      sql: (statement) => runTool(program("psql"), ["-XAt", "-h", cwd, "-c", statement], options),
      pgbackrest,
      async restore() {
        stop();
        rmSync(data, { recursive: true });
        await pgbackrest("restore");
        await start();
      },
    });
  } finally {
    forget();
    remove();
  }
}

const configOf = ({ cluster, key }: S3Site, bucket: string, directory: string): string => `[global]
repo1-type=s3
repo1-path=/main
repo1-bundle=y
repo1-s3-bucket=${bucket}
repo1-s3-endpoint=localhost
repo1-s3-region=us-east-1
repo1-s3-uri-style=path
repo1-s3-key=${key.accessKeyId}
repo1-s3-key-secret=${key.secretAccessKey}
repo1-storage-port=${cluster.node(1).plan.clientPort}
repo1-storage-ca-file=${directory}/ca.crt
lock-path=${directory}
spool-path=${directory}
log-level-file=off

[main]
pg1-path=${directory}/data
pg1-socket-path=${directory}
`;
