/** `althing encryption add-key | status | rotate | retire-keys`. */

import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { chown, realpath, rename, rm, stat, writeFile } from "node:fs/promises";
import path from "node:path";
import { clusterRoutes } from "../../api/cluster.ts";
import { shellWord } from "../../base/shell-word.ts";
import { KEY_BYTES, masterKeyId } from "../../fs/encryption/keyring.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { open } from "../../host/open-file.ts";
import { hasErrno, systemErrorText } from "../../host/system-error.ts";
import type { EncryptionStatus } from "../../node/master-key-rotation.ts";
import { keyOnLine, readMasterKeyLines } from "../../server/config/master-key-file.ts";
import { apiClient } from "../api-client.ts";
import type { ClientOptions, CommandContext, GlobalOptions } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint, hint } from "../invocation.ts";
import { ifMissing } from "../local-files.ts";

const columns = ["NODE", "STATE", "KEYS IN ITS FILE"];

export async function addKey({ output }: CommandContext, file: string, _: GlobalOptions): Promise<ExitName> {
  await using _lock = await lockFile(file);
  const isMissing = await stat(file).then(
    () => false,
    (error: unknown) => hasErrno(error) && error.code === "ENOENT", // after another error the file may have keys
  );
  const lines = isMissing ? [] : await readMasterKeyLines(file);
  const isFirst = idsOn(file, lines).every((id) => id === undefined);
  const key = randomBytes(KEY_BYTES);
  const id = masterKeyId(nodeKernels, key);
  await replaceFile(file, [...lines, `${key.toString("hex")} # key ${id}, added ${new Date().toISOString()}`]);
  output.record({ file, key: id });
  output.line(`added the master key ${id} to ${file}`);
  output.note("Keep a copy of this file in a safe place: without it, encrypted objects and their backups are lost");
  const then = isFirst ? "start them with --master-key-file" : `run ${clusterHint("encryption rotate")}`;
  output.note(`Next: copy it to every node, and ${then}`);
  return "success";
}

export async function status(context: CommandContext, options: ClientOptions): Promise<ExitName> {
  return show(context, await apiClient(context, options).call(clusterRoutes.encryption));
}

export async function rotate(
  context: CommandContext,
  options: ClientOptions & { readonly force?: boolean },
): Promise<ExitName> {
  const client = apiClient(context, options);
  const before = await client.call(clusterRoutes.encryption);
  const after = await client.call(clusterRoutes.rotateMasterKey, { force: options.force });
  show(context, after);
  context.output.note(
    after.masterKey === before.masterKey
      ? `The newest key is the master key already; nothing was changed. ${hint("encryption add-key FILE")} adds one`
      : "Next: take a full backup, and archive a copy of the key file, which older backups need. " +
          `Then ${clusterHint("encryption retire-keys FILE")} erases the old keys`,
  );
  return "success";
}

export async function retireKeys(context: CommandContext, file: string, options: ClientOptions): Promise<ExitName> {
  const { masterKey } = await apiClient(context, options).call(clusterRoutes.encryption);
  await using _lock = await lockFile(file);
  const lines = await readMasterKeyLines(file);
  const ids = idsOn(file, lines);
  const at = masterKey === null ? -1 : ids.indexOf(masterKey);
  if (at < 0) {
    const why = masterKey === null ? "the cluster has no master key yet" : `it lacks the master key ${masterKey}`;
    throw new CliFailure("usage", `Cannot retire keys in ${file}: ${why}; nothing was changed`);
  }
  // An archived key may have been appended for a restore. ISO times compare as text.
  const addedAt = (line = ""): string | undefined => /, added (\d{4}-\S+Z)/.exec(line)?.[1];
  const since = addedAt(lines[at]);
  const newer = ids.find(
    (id, i) => id !== undefined && i < at && since !== undefined && (addedAt(lines[i]) ?? "") > since,
  );
  if (newer !== undefined) {
    const why = `the key ${newer} comes before the master key ${masterKey}, but was added after it`;
    throw new CliFailure("conflict", `Cannot retire keys in ${file}: ${why}; nothing was changed`, {
      next: "remove a line that you have added for a restore, or order the cluster's own keys from the oldest to the newest",
    });
  }
  const retired = ids.slice(0, at).filter((id) => id !== undefined);
  if (retired.length > 0)
    await replaceFile(
      file,
      lines.filter((_, i) => i >= at || ids[i] === undefined),
    );
  context.output.record({ file, retired });
  context.output.line(
    retired.length === 0 ? `${file} has no older key` : `removed from ${file}: ${retired.join(", ")}`,
  );
  if (retired.length > 0)
    context.output.note("Next: copy it to every node. Restoring a cluster from an older backup needs the old key");
  return "success";
}

function show({ output }: CommandContext, current: EncryptionStatus): ExitName {
  const { masterKey, rotatedMs, dataKeys, nodes } = current;
  output.record(current);
  const since = `${new Date(rotatedMs ?? 0).toISOString().slice(0, 19)}Z`;
  output.line(
    masterKey === null
      ? "no master key is in use: nothing was encrypted with SSE-S3 yet"
      : `master key ${masterKey} since ${since}; data keys: ${dataKeys}`,
  );
  // The first node that encrypts chooses its newest key.
  const needed = masterKey === null ? nodes.flatMap(({ keys }) => keys.slice(-1)) : [masterKey];
  const problems = nodes.map(({ keys, error }) => {
    const missing = needed.find((id) => !keys.includes(id));
    return error ?? (missing === undefined ? undefined : `lacks ${missing}`);
  });
  output.table(
    columns,
    nodes.map(({ node, keys }, i) => [
      String(node),
      problems[i] ?? (keys.length > 0 ? "ok" : "no key file"),
      keys.join(" "),
    ]),
  );
  if (problems.every((problem) => problem === undefined)) return "success";
  if (nodes.some(({ error }) => error !== null))
    output.note("Next: start the nodes that are down, and correct the key files that cannot be read");
  if (nodes.some(({ error }, i) => error === null && problems[i] !== undefined))
    output.note("Next: give every node the same --master-key-file. A node reads a changed file without a restart");
  return "unhealthy";
}

function idsOn(file: string, lines: readonly string[]): readonly (string | undefined)[] {
  return lines.map((line, i) => {
    const key = keyOnLine(file, line, i);
    return key && masterKeyId(nodeKernels, key);
  });
}

/** Two commands that replaced the file at the same time would lose a key. */
async function lockFile(name: string): Promise<AsyncDisposable> {
  const lock = `${await realpath(name).catch(() => name)}.lock`;
  await writeFile(lock, "", { flag: "wx" }).catch((error: unknown) => {
    if (!hasErrno(error) || error.code !== "EEXIST") throw writeFailure(name, error);
    throw new CliFailure("conflict", `Cannot change ${name}: another command is changing it; nothing was changed`, {
      next: `try again, and remove ${shellWord(lock)} if no such command is running`,
    });
  });
  return { [Symbol.asyncDispose]: () => rm(lock, { force: true }) };
}

/** Atomic and durable, because a torn file would lose a key. Keeps the owner and mode, for the node. */
async function replaceFile(name: string, lines: readonly string[]): Promise<void> {
  try {
    const old = await stat(name).catch(ifMissing);
    const file = old === undefined ? name : await realpath(name);
    const temporary = `${file}.${randomBytes(4).toString("hex")}.tmp`;
    {
      await using handle = await open(temporary, "wx", 0o600);
      await handle.writeFile(`${lines.join("\n")}\n`);
      if (old !== undefined) await handle.chmod(old.mode);
      await handle.sync();
    }
    if (old !== undefined) await chown(temporary, old.uid, old.gid);
    await rename(temporary, file);
    if (process.platform === "win32") return;
    await using directory = await open(path.dirname(file));
    await directory.sync();
  } catch (error) {
    throw writeFailure(name, error);
  }
}

function writeFailure(name: string, error: unknown): unknown {
  if (!hasErrno(error)) return error;
  const parent = path.dirname(name);
  const action = `Cannot write the master key file ${name}`;
  return existsSync(parent)
    ? new CliFailure("usage", `${action}: ${systemErrorText(error)}`)
    : new CliFailure("usage", `${action}: its directory does not exist`, { next: `mkdir -p ${shellWord(parent)}` });
}
