/**
 * A client's profile: the endpoints of one cluster, and the files with its CA certificate and the client's credentials.
 * `althing init` writes one. The directory of `althing dev` serves as one too.
 *
 * profile/own-files-only. A profile that was not named explicitly is used only if it belongs to the current user.
 *     Otherwise any user could create `/tmp/.althing`, and receive the requests and tokens of the others. It must also
 *     describe a local cluster, because a cloned repository or an unpacked archive belongs to the current user too.
 */
import { existsSync, statSync } from "node:fs";
import path from "node:path";
import { messageOf } from "../base/errors.ts";
import { suggest } from "../base/suggest.ts";
import { fileError, readPublicFile } from "../host/private-file.ts";
import { fieldOf } from "./http/response-error.ts";

export const DEFAULT_DIRECTORY = ".althing";
/** The files in the directory of `althing dev`. */
export const DEV_PROFILE_FILE = "cluster.json";
const DEV_FILES = { caFile: "ca.crt", tokenFile: "admin.token" };

const fileFields = ["caFile", "certFile", "keyFile", "tokenFile", "passwordFile"] as const;
const fields = ["cluster", "endpoints", ...fileFields];

/** In the file, paths are relative to its directory. */
export interface ClientProfile extends Partial<Readonly<Record<(typeof fileFields)[number], string>>> {
  readonly endpoints: readonly string[];
  /** The cluster's name. */
  readonly cluster?: string;
}

export interface FoundProfile extends ClientProfile {
  readonly directory: string;
  /** It is that of `althing dev`, whose nodes also accept connections without TLS. Its token requires TLS. */
  readonly isDev: boolean;
}

/** Fails with CONFIG_INVALID. */
export function readClientProfile(file: string): FoundProfile {
  const invalid = (reason: string, cause?: unknown): Error =>
    fileError("profile", file, reason, `correct it; its fields are ${fields.join(", ")}`, cause);
  const text = readPublicFile("profile", file);
  let json: unknown;
  try {
    json = JSON.parse(text);
  } catch (error) {
    throw invalid(`it is not JSON: ${messageOf(error)}`, error);
  }
  const directory = path.dirname(path.resolve(file));
  const endpoints = fieldOf(json, "endpoints");
  if (!Array.isArray(endpoints) || !endpoints.every((one) => typeof one === "string"))
    throw invalid("endpoints must be an array of strings");
  const isDev = Array.isArray(fieldOf(json, "nodes"));
  const entries = isDev
    ? Object.entries(DEV_FILES).filter(([, name]) => existsSync(path.join(directory, name)))
    : Object.entries(json as object).filter(([name]) => name !== "endpoints"); // it has a field
  const values = entries.map(([name, value]: [string, unknown]): [string, string] => {
    if (!fields.includes(name)) {
      const similar = suggest(name, fields);
      throw invalid(`there is no field ${name}${similar === undefined ? "" : ` (did you mean ${similar}?)`}`);
    }
    if (typeof value !== "string") throw invalid(`${name} must be a string`);
    return [name, name === "cluster" ? value : path.resolve(directory, value)];
  });
  return { ...Object.fromEntries(values), endpoints, directory, isDev };
}

/** The profile of the nearest `althing dev`, in `from` or a parent directory. Fails as `readClientProfile` does. */
export function findDevProfile(from: string): FoundProfile | undefined {
  for (let directory = path.resolve(from); ; directory = path.dirname(directory)) {
    const file = path.join(directory, DEFAULT_DIRECTORY, DEV_PROFILE_FILE);
    if (existsSync(file) && isOwn(file)) return readDevProfile(file); // profile/own-files-only
    if (directory === path.dirname(directory)) return undefined;
  }
}

function readDevProfile(file: string): FoundProfile {
  const profile = readClientProfile(file);
  if (profile.isDev && profile.endpoints.every((url) => /^http:\/\/127\.0\.0\.1:\d+$/.test(url))) return profile;
  const next = "delete it, or name it in ALTHING_PROFILE if you trust it";
  throw fileError("profile", file, "it does not describe a local cluster", next);
}

function isOwn(file: string): boolean {
  const user = process.getuid?.();
  return user === undefined || [file, path.dirname(file)].every((one) => statSync(one).uid === user);
}
