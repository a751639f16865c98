/**
 * The profile: a small file that `althing dev` writes into its data directory. Other commands, run anywhere in the
 * project, find the cluster through it without a flag. A later `dev` in the same directory starts from it too.
 */

import { mkdir, rename, writeFile } from "node:fs/promises";
import path from "node:path";
import * as v from "valibot";
import { DEV_PROFILE_FILE } from "../client/client-profile.ts";
import { CliFailure } from "./failure.ts";
import { readJsonFile } from "./local-files.ts";

export interface ProfileNode {
  readonly id: number;
  readonly name: string;
  /** The public port on 127.0.0.1. */
  readonly port: number;
  readonly peerPort: number;
  /** The node's data directory, relative to the directory of the profile. */
  readonly dir: string;
}

export interface Profile {
  readonly version: 1;
  readonly consensus: string;
  /** The initial quorums, unless they are majorities. */
  readonly quorums?: string;
  /** The cluster's name, unless it is the default. */
  readonly cluster?: string;
  readonly endpoints: readonly string[];
  readonly nodes: readonly ProfileNode[];
}

const port = v.pipe(v.number(), v.integer(), v.minValue(1), v.maxValue(65_535));

const schema: v.GenericSchema<unknown, Profile> = v.object({
  version: v.literal(1),
  consensus: v.string(),
  quorums: v.exactOptional(v.string()),
  cluster: v.exactOptional(v.pipe(v.string(), v.nonEmpty())),
  endpoints: v.array(v.string()),
  nodes: v.array(
    v.object({
      id: v.pipe(v.number(), v.integer(), v.minValue(1)),
      name: v.string(),
      port,
      peerPort: port,
      dir: v.string(),
    }),
  ),
});

/** The profile in a data directory; undefined if there is none. Fails if the file exists but is not a valid profile. */
export async function readProfile(directory: string): Promise<Profile | undefined> {
  const file = path.join(directory, DEV_PROFILE_FILE);
  const content = await readJsonFile(file, "usage");
  if (content === undefined) return undefined;
  const parsed = v.safeParse(schema, content);
  if (!parsed.success) {
    const [issue] = parsed.issues;
    throw new CliFailure("usage", `Cannot read ${file}: ${v.getDotPath(issue) ?? "content"}: ${issue.message}`);
  }
  return parsed.output;
}

/** Replaces the profile atomically, so that a reader never sees a partial file. */
export async function writeProfile(directory: string, profile: Profile): Promise<void> {
  await mkdir(directory, { recursive: true });
  const file = path.join(directory, DEV_PROFILE_FILE);
  await writeFile(`${file}.new`, `${JSON.stringify(profile, null, 2)}\n`);
  await rename(`${file}.new`, file);
}
