/**
 * `althing restore cluster`: creates the data directories of a new cluster from backups, or from a file written by
 * `etcdctl snapshot save` (of Althing or etcd). No node needs to be running, and the old cluster is not changed.
 */
import { randomBytes } from "node:crypto";
import { stat } from "node:fs/promises";
import path from "node:path";
import { type CheckedContent, type ContentSummary, chainContent } from "../../backup/restore/chain-content.ts";
import { snapshotFileContent } from "../../backup/restore/snapshot-content.ts";
import { createCluster, type RestoredMember } from "../../backup/restored-node.ts";
import { hasCode } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { timestamp } from "../../base/timestamp.ts";
import { type ConsensusEngine, nodeDefaults, PAXOS_ID_MAX } from "../../config/node-config.ts";
import { makeDirectory } from "../../host/make-directory.ts";
import { hasErrno } from "../../host/system-error.ts";
import { RELEASE_COMMAND, RESTORE_HOLD_NOTE } from "../../node/restore-hold.ts";
import { readClusterSecret } from "../../server/config/cluster-secret.ts";
import { initialMembersOf, parseInitialCluster, parseNodeConfig } from "../../server/config/node-config.ts";
import { isLoopback, parseAddress } from "../../wire/address.ts";
import { requireReplaceable, StagingDirectory } from "../backup/staging-directory.ts";
import { OTHER_OPTIONS_NOTE, subscriberNotes, summaryJson, summaryText } from "../backup/summary.ts";
import { type TargetOptions, withCollection } from "../backup/target-options.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { type ClusterPlan, dirFlag, HOST, planCluster, profileOf } from "../dev/plan.ts";
import { CliFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { writeProfile } from "../profile.ts";
import { showBytes, showTimestamp } from "../show.ts";

interface RestoreOptions extends GlobalOptions, TargetOptions {
  readonly at?: number;
  readonly backup?: string;
  readonly dir: string;
  readonly cluster?: string;
  readonly initialCluster?: string;
  readonly nodes?: number;
  readonly port?: number;
  readonly consensus?: ConsensusEngine;
  readonly oldSecretFile?: string;
  readonly keepRevisions?: boolean;
  readonly check?: boolean;
}

interface Target {
  readonly cluster: string;
  readonly consensus: ConsensusEngine;
  readonly members: readonly (Omit<RestoredMember, "directory"> & { readonly dir: string })[];
  /** Set for a local cluster that `althing dev` will run. */
  readonly local: ClusterPlan | undefined;
}

export async function restore(context: CommandContext, name: string, options: RestoreOptions): Promise<void> {
  const { output } = context;
  const file = path.resolve(name);
  const directory = path.resolve(options.dir);
  const target = targetOf(directory, options);
  const { oldSecretFile } = options;
  const oldSecret = oldSecretFile === undefined ? undefined : await readClusterSecret(oldSecretFile);
  if (options.check !== true) await requireReplaceable("restore", directory, options.dir);
  const plan = { directory, target, oldSecret };
  if (!name.includes("://") && (await stat(file).catch(() => undefined))?.isDirectory() !== true) {
    if ((options.at ?? options.backup ?? options.encryptionKeyFile) !== undefined)
      throw new CliFailure("usage", `Cannot use --at, --backup or --encryption-key-file: ${name} is not a directory`);
    return await restoreChecked(context, name, options, { ...plan, ...(await readSnapshot(file, name)) });
  }
  await withCollection(context, name, options, async (collection) => {
    const at = options.at === undefined ? undefined : timestamp(options.at * 1_000);
    const chain = await collection.chainFor({ at, id: options.backup });
    output.note(`Reading backup ${chain.last.id} as of ${showTimestamp(chain.at)} UTC`);
    for (const warning of chain.warnings()) output.note(warning);
    const checked = await chainContent(chain, (bytes) => {
      context.signal.throwIfAborted();
      output.progress(`Checking the backup, ${showBytes(bytes)}`);
    });
    output.progress("");
    await restoreChecked(context, name, options, { ...plan, ...checked });
  });
}

async function restoreChecked(
  context: CommandContext,
  name: string,
  options: RestoreOptions,
  plan: Restore,
): Promise<void> {
  const { output } = context;
  const { summary, directory, target } = plan;
  if (options.check === true) {
    output.record({ file: name.includes("://") ? name : path.resolve(name), ...summaryJson(summary) });
    output.line(`${name} is valid: ${summaryText(summary)}`);
    return;
  }
  await writeDataDirectories(context, options, plan);
  output.record({
    dir: directory,
    cluster: target.cluster,
    ...summaryJson(summary),
    nodes: target.members.map(({ id, name: nodeName, address, dir }) => ({
      id,
      name: nodeName,
      peer: address,
      dir: path.join(directory, dir),
    })),
  });
  output.line(`restored ${summaryText(summary)} as cluster ${target.cluster} in ${options.dir}`);
  printStartCommands(context, directory, target);
}

/** Without `--initial-cluster`, the target is a local cluster for `althing dev`. */
function targetOf(directory: string, options: RestoreOptions): Target {
  const { consensus = nodeDefaults.consensus } = options;
  const cluster = options.cluster ?? `restored-${randomBytes(4).toString("hex")}`;
  parseNodeConfig({ cluster }, "--cluster"); // or no node could start on the result
  if (options.initialCluster === undefined) {
    const plan = {
      ...planCluster({ directory, nodes: options.nodes, port: options.port, consensus }, undefined),
      cluster,
    };
    const members = plan.nodes.map((node) => ({
      id: node.id,
      name: node.name,
      address: `${HOST}:${node.peerPort}`,
      clientUrls: [`http://${HOST}:${node.port}`],
      dir: node.dir,
    }));
    return { cluster, consensus, members, local: plan };
  }
  if (options.nodes !== undefined || options.port !== undefined) {
    throw new CliFailure("usage", "Cannot restore: --nodes and --port cannot be used with --initial-cluster");
  }
  const members = initialMembersOf(parseInitialCluster(options.initialCluster, "--initial-cluster"));
  if (members.some(({ acceptor }) => acceptor === true)) {
    throw new CliFailure("usage", "Cannot restore an acceptor: every restored member stores the data", {
      next: `restore the other members, then use ${hint("member add NAME --peer HOST:PORT --acceptor")}`,
    });
  }
  if (consensus === "paxos" && members.some(({ id }) => id > PAXOS_ID_MAX))
    throw new CliFailure("usage", `Cannot restore: the ids of members must be at most ${PAXOS_ID_MAX} with Paxos`);
  const placed = members.map((member) => ({ ...member, dir: `node-${member.id}` }));
  return { cluster, consensus, members: placed, local: undefined };
}

async function readSnapshot(file: string, name: string): Promise<CheckedContent> {
  try {
    return await snapshotFileContent(file);
  } catch (error) {
    if (hasErrno(error) && error.code === "ENOENT") {
      throw new CliFailure("notFound", `Cannot read ${name}: it does not exist`, { cause: error });
    }
    if (hasCode(error, "DATA_CORRUPT")) {
      throw new CliFailure("failure", `Cannot restore ${name}: ${error.message.replace(/^Cannot [^:]*: /, "")}`, {
        code: error.code,
        next: "use another backup",
        cause: error,
      });
    }
    throw error;
  }
}

interface Restore extends CheckedContent {
  readonly directory: string;
  readonly target: Target;
  readonly oldSecret: Uint8Array | undefined;
}

async function writeDataDirectories(
  { output, signal }: CommandContext,
  { dir, keepRevisions = false }: RestoreOptions,
  { content, summary, directory, target, oldSecret }: Restore,
): Promise<void> {
  await makeDirectory(path.dirname(directory), { mode: 0o777 });
  const staging = await StagingDirectory.open(directory);
  if (staging.clearedLeftovers) output.note(`Deleted the files of an earlier, interrupted restore in ${staging.path}`);
  try {
    await requireReplaceable("restore", directory, dir); // another restore may have finished first
    for (const member of target.members) await staging.addNode(member.dir);
    const { lacksKeyspace, lostKeys, ...subscribers } = await createCluster({
      content,
      digest: summary.digest,
      keyspace: summary.keyspace,
      cluster: target.cluster,
      consensus: target.consensus,
      oldSecret,
      keepRevisions,
      omitsWebhooks: true,
      isHeld: true,
      members: target.members.map((member) => ({ ...member, directory: path.join(staging.path, member.dir) })),
      onProgress: (member, keys, bytes) => output.progress(progressText(member, { keys, bytes }, summary)),
      signal,
    });
    output.progress("");
    if (lacksKeyspace) {
      output.note(
        "This file does not contain the transactional keyspace, so it is empty in the new cluster. `althing backup create` includes it",
      );
    }
    if (summary.hadEtcdUsers === true) {
      output.note(
        "The users and roles of etcd were not restored: every client can read and write the keys of the new cluster",
      );
    }
    if (lostKeys > 0) {
      const which = lostKeys === 1 ? "1 access key does" : `${lostKeys} access keys do`;
      const reason =
        oldSecret === undefined
          ? "decrypting their secrets requires --old-secret-file"
          : "that file contains a different secret";
      output.note(`${which} not work in the new cluster: ${reason}. All users and passwords were restored`);
    }
    for (const note of subscriberNotes(subscribers)) output.note(note);
    if ((summary.keyspace?.keys ?? 0) > 0) output.note(`${RESTORE_HOLD_NOTE} ${hint(RELEASE_COMMAND)}`);
    if (target.local !== undefined) await writeProfile(staging.path, profileOf(target.local));
    await staging.finish({ isLocalCluster: target.local !== undefined });
  } catch (error) {
    await staging.abandon();
    throw error;
  }
}

function progressText(
  { id }: RestoredMember,
  { keys, bytes }: { readonly keys: number; readonly bytes: number | undefined },
  { keyspace, blobs }: ContentSummary,
): string {
  if (bytes !== undefined && blobs !== undefined) {
    return `Restoring node ${id}, ${showBytes(bytes)} of ${showBytes(blobs.bytes)} of files`;
  }
  const of = keyspace === undefined || keyspace.keys === 0 ? "" : `, ${keys} of ${keyspace.keys} keys of the keyspace`;
  return `Restoring node ${id}${of}`;
}

function printStartCommands({ output }: CommandContext, directory: string, target: Target): void {
  if (target.local !== undefined) {
    output.note(`Start it: ${hint(`dev${dirFlag(directory)}`)}`);
    return;
  }
  output.note("Move each directory to its machine, then start its node:");
  const first = target.members.map(({ id, address }) => `${id}=${address}`).join(",");
  for (const { id, address, clientUrls, dir } of target.members) {
    const listen = clientUrls[0]?.replace(/^https?:\/\//, "") ?? "";
    const certsFlag =
      isLoopback(parseAddress(listen).host) && isLoopback(parseAddress(address).host)
        ? ""
        : ` --certs-dir NODE-${id}-CERTS`;
    const flags = [
      `--id ${id}`,
      `--cluster ${shellWord(target.cluster)}`,
      `--dir ${shellWord(path.join(directory, dir))}`,
      `--listen ${shellWord(listen)}`,
      `--peer-listen ${shellWord(address)}`,
      `--initial-cluster ${shellWord(first)}`,
      ...(target.consensus === nodeDefaults.consensus ? [] : [`--consensus ${target.consensus}`]),
    ];
    output.note(`  ${hint(`node ${flags.join(" ")}`)}${certsFlag}`);
  }
  output.note(OTHER_OPTIONS_NOTE);
}
