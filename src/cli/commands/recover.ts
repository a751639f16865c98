/**
 * `althing recover DIR`: reports what a stopped node's data directory contains and what may be missing. With `--dir` it
 * creates a single-node cluster from it, after a permanent loss of quorum. The old directory is not changed.
 * Source  `etcdctl snapshot restore` from a member's own database; `cockroach debug recover`, which also plans first.
 */
import { existsSync } from "node:fs";
import { mkdir, readdir } from "node:fs/promises";
import path from "node:path";
import { keyToJson } from "../../api/keys-json.ts";
import { blobBytesIn, blobDirsOf, copyBlobs, copySynced } from "../../backup/recovered-blobs.ts";
import { type RecoveredNode, recoverNode } from "../../backup/recovered-node.ts";
import { openSurvivingNode, type SurvivingGroup, type SurvivingNode } from "../../backup/survivor/surviving-node.ts";
import { hasCode } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import { defaultLimits } from "../../config/limits.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { lmdbOpener } from "../../host/lmdb/lmdb-engine.ts";
import { makeDirectory } from "../../host/make-directory.ts";
import { openNodeDisk } from "../../host/node-disk.ts";
import { openNodePorts } from "../../host/node-ports.ts";
import { syncDirectory } from "../../host/sync-directory.ts";
import { CA_FILE, CERT_FILE, KEY_FILE } from "../../host/tls/node-certificates.ts";
import type { KeyRange } from "../../keyspace/key-range.ts";
import { noopObserver } from "../../ports/observer.ts";
import { CERTS_DIRECTORY } from "../../server/certificates.ts";
import { parseNodeConfig } from "../../server/config/node-config.ts";
import { requireComplete } from "../../server/foreign-directory.ts";
import { isLoopback, parseAddress } from "../../wire/address.ts";
import { requireReplaceable, StagingDirectory } from "../backup/staging-directory.ts";
import { OTHER_OPTIONS_NOTE, subscriberNotes } from "../backup/summary.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { showKey } from "../keyspace/key-text.ts";
import { ifMissing } from "../local-files.ts";
import { plural, showBytes } from "../show.ts";
import { right, shrink } from "../table.ts";

interface RecoverOptions extends GlobalOptions {
  readonly dir?: string;
  readonly cluster?: string;
  readonly force?: boolean;
}

const columns = [right("GROUP"), shrink("FROM"), shrink("TO"), right("COMMITTED"), right("LAST"), "STATE"];

export async function recover(context: CommandContext, name: string, options: RecoverOptions): Promise<void> {
  const { output } = context;
  parseNodeConfig({ cluster: options.cluster }, "--cluster"); // or no node could start on the result
  const from = path.resolve(name);
  await requireNode(from, name);
  const to = options.dir === undefined ? undefined : path.resolve(options.dir);
  if (to !== undefined) {
    requireOutside(from, to, options.dir ?? "");
    await requireReplaceable("recover", to, options.dir ?? "");
  }
  output.progress("Reading the data directory");
  const ports = await openNodePorts({ directory: from, observer: noopObserver });
  const survivor = await openSurvivor(from, ports);
  if (survivor === undefined) throw notNode(name);
  try {
    describe(context, survivor);
    const { identity, lostKeys } = survivor;
    const cluster = options.cluster ?? identity.cluster;
    if (to === undefined) {
      output.record(planOf(from, survivor));
      output.note(
        `Nothing was changed. To create a new cluster from it: ${hint(`recover ${shellWord(name)} --dir DIR`)}`,
      );
      return;
    }
    if (lostKeys.length > 0 && options.force !== true) {
      throw new CliFailure("conflict", `Cannot recover all of ${name}: some keys were only on lost nodes`, {
        next: "review the list above, then add --force to continue without them; nothing was changed",
      });
    }
    if (survivor.hasMovedKeys && options.force !== true) {
      throw new CliFailure("conflict", `Cannot recover all of ${name}: it has only an old copy of some keys`, {
        next: "review the list above, then add --force to continue with their old values; nothing was changed",
      });
    }
    const blobDirs = await blobDirsOf(from);
    const recovered = await writeDataDirectory(context, { survivor, from, to, cluster, ports });
    output.record({
      ...planOf(from, survivor),
      dir: to,
      newCluster: cluster,
      keyspace: { keys: recovered.keyspace.keys, bytes: recovered.keyspace.bytes },
    });
    output.line(`created cluster ${cluster} from node ${identity.nodeId} in ${options.dir}`);
    printStartCommands(context, survivor, { to, cluster, recovered, blobDirs });
  } finally {
    await survivor.close();
  }
}

/** Takes the directory's lock. */
async function openSurvivor(
  directory: string,
  ports: Parameters<typeof openSurvivingNode>[0],
): Promise<SurvivingNode | undefined> {
  try {
    // A damaged page can end a scan early, and no other replica would reveal it.
    return await openSurvivingNode(ports, lmdbOpener(directory, { verifyBytesMax: Number.MAX_SAFE_INTEGER }));
  } catch (error) {
    if (!hasCode(error, "DATA_LOCKED")) throw error;
    throw toFailure(error).with({ next: "stop the node and retry; nothing was changed" });
  }
}

interface RecoveryOptions {
  readonly survivor: SurvivingNode;
  readonly from: string;
  readonly to: string;
  readonly cluster: string;
  readonly ports: Parameters<typeof recoverNode>[1]["ports"];
}

async function writeDataDirectory(
  { output, signal }: CommandContext,
  { survivor, from, to, cluster, ports }: RecoveryOptions,
): Promise<RecoveredNode> {
  await makeDirectory(path.dirname(to), { mode: 0o777 });
  const staging = await StagingDirectory.open(to);
  if (staging.clearedLeftovers) output.note(`Deleted the files of an earlier, interrupted recovery in ${staging.path}`);
  const directory = `node-${survivor.identity.nodeId}`;
  try {
    await requireFreeSpace(staging.path, survivor.usedBytes + (await blobBytesIn(from)));
    await staging.addNode(directory);
    const recovered = await recoverNode(survivor, {
      directory: path.join(staging.path, directory),
      cluster,
      ports,
      signal,
      onProgress: (step, keys) =>
        output.progress(`${step === "counting" ? "Checking" : "Copying"} the keyspace, ${keys} keys so far`),
    });
    await copyBlobs(from, path.join(staging.path, directory), {
      signal,
      onProgress: (share) => output.progress(`Copying the contents of files, ${Math.floor(100 * share)} %`),
    });
    if (cluster === survivor.identity.cluster) await copyCertificates(from, path.join(staging.path, directory));
    output.progress("");
    await staging.finishNode(directory);
    return recovered;
  } catch (error) {
    await staging.abandon();
    throw error;
  }
}

/** A node that joined with a token has its certificates in its data directory. They name the cluster. */
async function copyCertificates(from: string, to: string): Promise<void> {
  const names = [CA_FILE, KEY_FILE, CERT_FILE].map((name) => path.join(CERTS_DIRECTORY, name));
  if (!names.every((name) => existsSync(path.join(from, name)))) return;
  await mkdir(path.join(to, CERTS_DIRECTORY), { mode: 0o700 });
  for (const name of names) await copySynced(path.join(from, name), path.join(to, name));
  await syncDirectory(path.join(to, CERTS_DIRECTORY));
  await syncDirectory(to);
}

/** Checks the free space first, so that a copy of several hours does not fail on a full disk. */
async function requireFreeSpace(directory: string, usedBytes: number): Promise<void> {
  const free = await (await openNodeDisk(directory)).freeBytes();
  const needed = usedBytes + defaultLimits.diskReserveBytes + 2 * nodeDefaults.walSegmentBytes;
  if (free >= needed) return;
  const reason = `the copy needs about ${showBytes(needed)}, and its disk has ${showBytes(free)} free`;
  throw new CliFailure("failure", `Cannot recover into ${path.dirname(directory)}: ${reason}; nothing was changed`, {
    code: "DISK_FULL",
    next: "choose a --dir on another disk",
  });
}

/** Prints what can be recovered and what may be missing. */
function describe({ output }: CommandContext, survivor: SurvivingNode): void {
  const { groups, identity, keyspace, lostKeys, members, store } = survivor;
  const others = members.filter(({ id }) => id !== identity.nodeId);
  const lost = others.map(
    ({ id, name, address }) =>
      `${name === "" ? "one that never started" : name} (id ${formatMemberId(id)}, ${address})`,
  );
  output.line(`Node ${identity.nodeId} of cluster ${identity.cluster}, on ${identity.consensus}`);
  if (lost.length > 0) output.line(`The other members were ${lost.join(" and ")}`);
  output.line(`etcd's data: revision ${store.revision}, ${plural(store.keyCount, "key")}`);
  output.line();
  output.table(columns, groups.map(rowOf));
  output.line();
  if (others.length === 0) output.line("This node was the only member. If it still starts, it needs no recovery.");
  output.line("Possible data loss and inconsistencies:");
  output.line(
    others.length === 0
      ? "- Writes in the damaged part of the log, if it is damaged."
      : "- Writes that the other nodes acknowledged before this node received them.",
  );
  if (others.length > 0) {
    output.line("- File contents that were only on other nodes. That includes erasure-coded ones, of which this node");
    output.line("  has a single shard. `althing fs doctor` counts them.");
  }
  if (survivor.hasBranches) output.line("- All branches. Only main is recovered.");
  const open = groups.filter(({ committed, last }) => last > committed).length;
  if (open > 0) {
    const where = open === 1 ? "1 group has" : `${open} groups have`;
    output.line(
      `- ${where} entries after the last one that is known to be committed. They are retained, because they may`,
    );
    output.line("  have been acknowledged. A write that was never acknowledged may therefore also be present.");
  }
  const { kept, rolledBack } = keyspace.unfinished;
  if (kept + rolledBack > 0) {
    output.line(
      `- ${plural(kept + rolledBack, "transaction")} did not finish: ${kept} committed, ${rolledBack} rolled back.`,
    );
  }
  if (rolledBack > 0)
    output.line("  That includes those prepared in SQL, even if their coordinator has decided to commit.");
  if (keyspace.unknownOutcomes > 0) {
    output.line(`  The original outcome is unknown for ${keyspace.unknownOutcomes} of them, because it was lost or`);
    output.line("  garbage collected. A committed one may be applied in part, and an aborted one may appear.");
  }
  for (const range of lostKeys) output.line(`- LOST: this node has no tablet with ${rangeText(range)}.`);
  output.line();
}

function rowOf(group: SurvivingGroup): readonly string[] {
  const { range, committed, last } = group;
  return [
    range === undefined ? "etcd" : String(group.group),
    range === undefined ? "" : fromText(range),
    range === undefined ? "" : toText(range),
    String(committed),
    String(last),
    stateOf(group),
  ];
}

function stateOf({ isDamaged, isVoter }: SurvivingGroup): string {
  const state = [
    ...(isDamaged ? ["has lost acknowledged entries"] : []),
    ...(isVoter ? [] : ["was not a voter: other nodes may have had more entries"]),
  ];
  return state.length === 0 ? "ok" : state.join(", ");
}

const fromText = ({ from }: KeyRange): string => (from.length === 0 ? "(first)" : showKey(keyToJson(from)));
const toText = ({ to }: KeyRange): string => (to === undefined ? "(end)" : showKey(keyToJson(to)));

function rangeText(range: KeyRange): string {
  const { from, to } = range;
  if (from.length === 0) return to === undefined ? "any key" : `the keys before ${toText(range)}`;
  return `the keys from ${fromText(range)} ${to === undefined ? "on" : `to before ${toText(range)}`}`;
}

function planOf(directory: string, survivor: SurvivingNode): Readonly<Record<string, unknown>> {
  const { groups, identity, keyspace, lostKeys, members, store } = survivor;
  const keys = ({ from, to }: KeyRange): object => ({
    from: from.length === 0 ? null : keyToJson(from),
    to: to === undefined ? null : keyToJson(to),
  });
  return {
    source: directory,
    node: identity.nodeId,
    cluster: identity.cluster,
    consensus: identity.consensus,
    members: members.map(({ id, name, address }) => ({ id, name, peer: address })),
    revision: store.revision,
    keys: store.keyCount,
    groups: groups.map(({ group, range, committed, last, isDamaged, isVoter }) => ({
      group,
      ...(range === undefined ? {} : keys(range)),
      committed,
      last,
      damaged: isDamaged,
      voter: isVoter,
    })),
    transactions: { ...keyspace.unfinished, unknown: keyspace.unknownOutcomes },
    lost: lostKeys.map(keys),
    losesBranches: survivor.hasBranches,
  };
}

function printStartCommands(
  { output }: CommandContext,
  { identity }: SurvivingNode,
  {
    to,
    cluster,
    recovered,
    blobDirs,
  }: Pick<RecoveryOptions, "to" | "cluster"> & {
    readonly recovered: RecoveredNode;
    readonly blobDirs: readonly string[];
  },
): void {
  const { id, name, address, clientUrls } = recovered.member;
  const listen = clientUrls[0]?.replace(/^https?:\/\//, "");
  const isOpen = [address, ...(listen === undefined ? [] : [listen])].some(
    (one) => !isLoopback(parseAddress(one).host),
  );
  const flags = [
    `--id ${id}`,
    ...(name === `node-${id}` ? [] : [`--name ${shellWord(name)}`]),
    `--cluster ${shellWord(cluster)}`,
    `--dir ${shellWord(to)}`,
    ...(blobDirs.length === 0 ? [] : [`--blob-dirs ${shellWord(blobDirs.join(","))}`]),
    ...(listen === undefined ? [] : [`--listen ${shellWord(listen)}`]),
    `--peer-listen ${shellWord(address)}`,
    ...(identity.consensus === nodeDefaults.consensus ? [] : [`--consensus ${identity.consensus}`]),
    ...(isOpen && !existsSync(path.join(to, CERTS_DIRECTORY)) ? ["--certs-dir CERTS"] : []),
  ];
  output.note(`The keyspace has ${plural(recovered.keyspace.keys, "key")}, ${showBytes(recovered.keyspace.bytes)}`);
  for (const note of subscriberNotes(recovered.subscribers)) output.note(note);
  if (blobDirs.length > 0) output.note("The blobDirs were not copied. The new node takes them over, and changes them.");
  output.note(`Start it, or set "dir" in the node's configuration file: ${hint(`node ${flags.join(" ")}`)}`);
  output.note(OTHER_OPTIONS_NOTE);
  output.note(`Then add nodes with new ids: ${hint("member add NAME --peer HOST:PORT")}`);
  output.note("Create its backup schedules again, with a new target");
  output.note("Never restart a node on a data directory of the old cluster. The new cluster rejects it.");
}

async function requireNode(directory: string, name: string): Promise<void> {
  const names = await readdir(directory).catch(ifMissing);
  if (names === undefined) throw new CliFailure("notFound", `Cannot read ${name}: there is no such directory`);
  requireComplete(directory);
  if (names.includes("identity")) return;
  const nodes = names.filter((one) => /^node-[0-9]+$/.test(one));
  if (nodes.length === 0) throw notNode(name);
  throw new CliFailure("usage", `Cannot recover ${name}: it contains the data directories of several nodes`, {
    next: `choose one of them: ${nodes.map((one) => path.join(name, one)).join(", ")}`,
  });
}

const notNode = (name: string): CliFailure =>
  new CliFailure("notFound", `Cannot recover ${name}: it is not the data directory of a node`, {
    next: "give the node's --dir, which contains the file `identity`",
  });

/** The new directory must not be inside the old one, which must stay unchanged and will be deleted eventually. */
function requireOutside(from: string, to: string, name: string): void {
  if (!to.startsWith(`${from}${path.sep}`)) return;
  const reason = "it is inside the old data directory, which must stay unchanged";
  throw new CliFailure("usage", `Cannot recover into ${name}: ${reason}`, {
    next: "choose another --dir; nothing was changed",
  });
}
