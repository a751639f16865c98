/**
 * The fixtures of the releases (design/package.md#bundles). `VERSION.tar.gz` has a directory for each consensus engine:
 *
 *     data/          the data directory of a node that was killed, so it has checkpoints and a log to replay
 *     backup/        a full backup and an increment of it; encrypted for Paxos
 *     master.keys, backup.key, fixture.json
 *
 * From 0.2.0 on it also has `cluster/`, with `node-1/` to `node-3/` of a Raft cluster that was killed, and no backup.
 *
 * `VERSION-api-names.txt` is the release's list of public names. All keys and passwords were generated for the fixture,
 * and protect nothing else.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { S3Client } from "@aws-sdk/client-s3";
import { runCli, startCli } from "../../../src/cli/testing/run-cli.ts";
import { connect } from "../../../src/client.ts";
import type { ConsensusEngine } from "../../../src/config/node-config.ts";
import { freePorts } from "../lib/free-ports.ts";

export const archiveOf = (version: string): string => join(import.meta.dirname, `${version}.tar.gz`);
export const namesOf = (version: string): string => join(import.meta.dirname, `${version}-api-names.txt`);

export const frozenVersions = (): readonly string[] =>
  readdirSync(import.meta.dirname).flatMap((name) => /^(.+)\.tar\.gz$/.exec(name)?.[1] ?? []);

/** `fixture.json` */
export interface FixtureRecord {
  /** The names of the `contents` that the release has written. */
  readonly contents: readonly string[];
  /** Values that the release has chosen, such as the secret of an access key. */
  readonly values: Record<string, string>;
}

export const backupKeyFlags = (directory: string, engine: ConsensusEngine): readonly string[] =>
  engine === "paxos" ? ["--encryption-key-file", join(directory, "backup.key")] : [];

/** The flags of three nodes whose data directories are in `directory`. */
export const threeNodes = (directory: string, flags: readonly string[] = []): readonly (readonly string[])[] =>
  [1, 2, 3].map((id) => ["--dir", join(directory, `node-${id}`), ...flags]);

/** Runs a command that must succeed. Returns its output. */
export async function althing(args: readonly string[], input = ""): Promise<string> {
  const { code, stdout, stderr } = await runCli(args, { input });
  if (code !== 0) throw new Error(`althing ${args.join(" ")} exited with ${code}: ${stdout}${stderr}`);
  return stdout;
}

export interface FixtureNode {
  readonly endpoint: string;
  readonly client: Awaited<ReturnType<typeof connect>>;
  readonly cli: (command: string, input?: string) => Promise<string>;
  readonly s3: (accessKeyId: string, secretAccessKey: string) => S3Client;
  readonly stop: (signal: "SIGTERM" | "SIGKILL") => Promise<void>;
}

/** Starts a node on free ports, with the master keys of the fixture in `directory`. */
export const startNode = (directory: string, flags: readonly string[]): Promise<FixtureNode> =>
  startNodes(directory, [flags]);

/** The same for a cluster, given the flags of each member. Clients use the first one, and `stop` stops all. */
export async function startNodes(directory: string, members: readonly (readonly string[])[]): Promise<FixtureNode> {
  const addresses = (await freePorts(2 * members.length)).map((port) => `127.0.0.1:${port}`);
  const plans = members.map((flags, i) => {
    const [listen = "", peer = ""] = addresses.slice(2 * i);
    return { id: String(i + 1), flags, listen, peer };
  });
  const cluster = plans.map(({ id, listen, peer }) => `${id}=${peer}@${listen}`).join(",");
  const keys = ["--master-key-file", join(directory, "master.keys")];
  const nodes = plans.map(({ id, flags, listen, peer }) => {
    // The members have had other ports before (docs/guide/members.md#change-addresses).
    const member = plans.length === 1 ? [] : ["--id", id, "--peer-advertise", peer, "--initial-cluster", cluster];
    return startCli(["node", "--json", "--listen", listen, "--peer-listen", peer, ...keys, ...member, ...flags]);
  });
  const kill = (): void => nodes.forEach(({ child }) => child.kill("SIGKILL"));
  process.once("exit", kill);
  await Promise.all(nodes.map((node) => node.waitFor('"event":"ready"')));
  await Promise.any(plans.map(({ id }) => Promise.all(nodes.map((node) => node.waitFor(`"leader":${id}`)))));
  const endpoint = plans[0]?.listen ?? "";
  const client = await connect(endpoint);
  return {
    endpoint,
    client,
    cli: (command, input) => althing([...command.split(" "), "--endpoints", endpoint], input),
    s3: (accessKeyId, secretAccessKey) =>
      new S3Client({
        endpoint: `http://${endpoint}`,
        region: "us-east-1",
        forcePathStyle: true,
        credentials: { accessKeyId, secretAccessKey },
      }),
    stop: async (signal) => {
      await client.close();
      for (const { child } of nodes) child.kill(signal);
      await Promise.all(nodes.map(({ done }) => done));
      process.off("exit", kill);
    },
  };
}
