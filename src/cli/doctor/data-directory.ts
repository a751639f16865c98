/**
 * Checks a data directory. It can be empty, hold one node's data (the `identity` file), or hold a local cluster: the
 * profile of `althing dev` and a directory for each node. The check takes no lock, so it works while nodes run.
 *
 * A node rejects a log that the other consensus engine wrote. This check reports the engine, and finds a node's
 * directory that does not match the others before anything starts.
 */
import { constants } from "node:fs";
import { access } from "node:fs/promises";
import path from "node:path";
import * as v from "valibot";
import { hasErrno } from "../../host/system-error.ts";
import { checkDataFormat, checkDataVersion } from "../../node/data-directory.ts";
import { CliFailure, toFailure } from "../failure.ts";
import { readJsonFile } from "../local-files.ts";
import { type Profile, readProfile } from "../profile.ts";
import { type Finding, findingsOf, nearestExisting } from "./finding.ts";

const { ok, fail } = findingsOf("data directory");

const schema = v.object({ nodeId: v.number(), cluster: v.string(), consensus: v.string() });

/** Fails if the directory is unusable, or if a node's directory has another engine or belongs to another node. */
export async function checkDataDirectory(directory: string): Promise<Finding> {
  try {
    const profile = await readProfile(directory);
    const nearest = await nearestExisting(directory);
    await access(nearest, constants.R_OK | constants.W_OK | constants.X_OK);
    if (profile !== undefined) return await checkCluster(directory, profile);
    const node = nearest === path.resolve(directory) ? await readIdentity(directory) : undefined;
    if (node !== undefined) {
      return ok(`${directory} holds node ${node.nodeId} of cluster "${node.cluster}" on ${node.consensus}`);
    }
    return nearest === path.resolve(directory)
      ? ok(`${directory} is writable`)
      : ok(`${directory} does not exist yet and can be created`);
  } catch (error) {
    if (hasErrno(error)) {
      return fail(`${directory} is not writable: ${error.code}`, "choose another with --dir, or change its owner");
    }
    return fail(toFailure(error).message, "move the directory away, or choose another with --dir");
  }
}

/** Each node's log must come from the engine with which `dev` would start it. */
async function checkCluster(directory: string, profile: Profile): Promise<Finding> {
  const { nodes, consensus } = profile;
  for (const { id, dir } of nodes) {
    const node = await readIdentity(path.resolve(directory, dir));
    if (node === undefined) continue; // not started yet, or lost: the other nodes will resynchronize it
    const next = `restore the original ${dir}, or move it away: the other nodes will resynchronize it`;
    if (node.consensus !== consensus) {
      const found = `the log in ${dir} was written by ${node.consensus}`;
      return fail(`${directory} holds a local cluster on ${consensus}, but ${found}`, next);
    }
    if (node.nodeId !== id)
      return fail(`${directory} lists ${dir} as node ${id}, but it holds the data of node ${node.nodeId}`, next);
  }
  return ok(`${directory} holds a local cluster of ${nodes.length} on ${consensus}`);
}

/** Undefined if no node has ever run there. Fails with a clear error if the identity exists but cannot be read. */
async function readIdentity(directory: string): Promise<v.InferOutput<typeof schema> | undefined> {
  const file = path.join(directory, "identity");
  const content = await readJsonFile(file, "failure");
  if (content === undefined) return undefined;
  if (v.is(v.object({ format: v.number() }), content)) checkDataFormat(content.format);
  if (v.is(v.object({ clusterVersion: v.number() }), content)) checkDataVersion(content);
  const parsed = v.safeParse(schema, content);
  if (!parsed.success) throw new CliFailure("failure", `Cannot read ${file}: it does not identify a node`);
  return parsed.output;
}
