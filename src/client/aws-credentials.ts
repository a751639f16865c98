/**
 * Finds the endpoint, the region and the credentials for an S3 server, in the order of the AWS SDKs: the environment,
 * a profile of the shared files, a web identity token, a container's endpoint, and the metadata of an EC2 instance.
 * Source  AWS SDKs and Tools Reference Guide: "Standardized credential providers", "Shared config files".
 * Owns    the settings and keys that are written down, the choice of one source, and the time of a renewal.
 * Leaves  all sources that issue credentials to the providers of the AWS SDK, an optional peer dependency. Its default
 *         chain is not used, because that tries the next identity if a configured source fails.
 */

import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { AlthingError, messageOf } from "../base/errors.ts";
import { fieldOf } from "./http/response-error.ts";
import type { ExpiringS3Access, S3Access, S3Source } from "./s3-client.ts";

type Environment = Readonly<Record<string, string | undefined>>;
type Settings = ReadonlyMap<string, string>;
type Providers = typeof import("@aws-sdk/credential-providers");
type Credentials = Awaited<ReturnType<ReturnType<Providers["fromIni"]>>>;

export interface FoundS3Access {
  /** Without a key, requests are not signed. */
  readonly access: S3Access;
  /** Undefined: the source names no time. */
  readonly expiresAtMs: number | undefined;
}

const TIMEOUT_MS = 30_000;
/** As in the AWS SDK, credentials are renewed this long before they expire. */
const MARGIN_MS = 5 * 60_000;
/** The least time between renewals, for a source that fails or still issues the old credentials. */
const PAUSE_MS = 10_000;
const METADATA = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
const INSTALL = "npm install @aws-sdk/credential-providers";
const ISSUERS = ["credential_process", "sso_session", "sso_start_url", "login_session"];

/**
 * Finds the access on first use, and again before it expires or after a server has rejected it. Fails as `findS3Access`
 * does, and with `needsKey` also if there are no credentials.
 */
export function s3SourceOf(env: Environment, { needsKey = false }: { readonly needsKey?: boolean } = {}): S3Source {
  let found: FoundS3Access | undefined;
  let renewAtMs = 0;
  let renewal: Promise<ExpiringS3Access> | undefined;
  const renew = async (): Promise<ExpiringS3Access> => {
    try {
      const fresh = await findS3Access(env);
      if (fresh.access.accessKey === undefined && (needsKey || found?.access.accessKey !== undefined)) {
        const next = `Give this machine a key, a profile or a role; a role needs \`${INSTALL}\``;
        throw new AlthingError("CONFIG_INVALID", `Cannot get AWS credentials: no source has any. ${next}`);
      }
      found = fresh;
    } catch (error) {
      if (found?.expiresAtMs === undefined || found.expiresAtMs <= Date.now()) throw error;
    }
    const { expiresAtMs } = found;
    // A key without a time may be replaced in its file.
    const dueMs = expiresAtMs === undefined ? Date.now() + MARGIN_MS : expiresAtMs - MARGIN_MS;
    renewAtMs = Math.max(dueMs, Date.now() + PAUSE_MS);
    return withExpiry(found);
  };
  return async (expiredToken) => {
    const isRejected = expiredToken !== undefined && expiredToken === found?.access.sessionToken;
    if (found !== undefined && !isRejected && Date.now() < renewAtMs) return withExpiry(found);
    renewal ??= renew().finally(() => {
      renewal = undefined;
    });
    return await renewal;
  };
}

const withExpiry = ({ access, expiresAtMs }: FoundS3Access): ExpiringS3Access =>
  expiresAtMs === undefined ? access : { ...access, expiresAtMs };

/** Fails with CONFIG_INVALID if a configured source fails. The providers read their settings from `process.env`. */
export async function findS3Access(given: Environment): Promise<FoundS3Access> {
  const env: Environment = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== ""));
  const name = env["AWS_PROFILE"] ?? "default";
  const profile = await profileOf(env, name);
  const region = env["AWS_REGION"] ?? env["AWS_DEFAULT_REGION"] ?? profile.get("region");
  const endpoint = env["AWS_ENDPOINT_URL_S3"] ?? env["AWS_ENDPOINT_URL"] ?? profile.get("endpoint_url");
  const sources: readonly (readonly [string, () => Promise<Credentials | undefined> | Credentials | undefined])[] = [
    ["the environment", () => keyIn((setting) => env[setting.toUpperCase()])],
    [`the profile ${name}`, () => ofProfile(env, name, profile)],
    ["AWS_WEB_IDENTITY_TOKEN_FILE", () => ofWebIdentity(env, region)],
    ["the container's endpoint", () => ofContainer(env)],
    // Another S3 server does not know the role of an instance.
    ["the instance metadata", () => (endpoint === undefined || METADATA in env ? ofInstance(env) : undefined)],
  ];
  for (const [source, find] of sources) {
    try {
      const found = await find();
      if (found === undefined) continue;
      const { accessKeyId: id, secretAccessKey: secret, sessionToken, expiration } = found;
      return {
        access: { endpoint, region, accessKey: { id, secret }, sessionToken },
        expiresAtMs: expiration?.getTime(),
      };
    } catch (cause) {
      const next = "Correct that, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
      const message = `Cannot get AWS credentials from ${source}: ${messageOf(cause).trim().replace(/\.$/, "")}. ${next}`;
      throw new AlthingError("CONFIG_INVALID", message, { cause });
    }
  }
  return { access: { endpoint, region }, expiresAtMs: undefined };
}

function keyIn(get: (setting: string) => string | undefined): Credentials | undefined {
  const [accessKeyId, secretAccessKey] = [get("aws_access_key_id"), get("aws_secret_access_key")];
  const sessionToken = get("aws_session_token");
  if (accessKeyId === undefined || secretAccessKey === undefined) return undefined;
  return { accessKeyId, secretAccessKey, ...(sessionToken !== undefined && { sessionToken }) };
}

function sharedFiles(env: Environment): { readonly configFilepath: string; readonly filepath: string } {
  const directory = join(env["HOME"] ?? homedir(), ".aws");
  return {
    configFilepath: env["AWS_CONFIG_FILE"] ?? join(directory, "config"),
    filepath: env["AWS_SHARED_CREDENTIALS_FILE"] ?? join(directory, "credentials"),
  };
}

async function profileOf(env: Environment, name: string): Promise<Settings> {
  const { configFilepath, filepath } = sharedFiles(env);
  const sections = name === "default" ? [name, `profile ${name}`] : [`profile ${name}`];
  return new Map([...(await settingsIn(configFilepath, sections)), ...(await settingsIn(filepath, [name]))]);
}

/** Omits nested settings, which are more indented than the setting that they belong to. */
async function settingsIn(file: string, sections: readonly string[]): Promise<Settings> {
  const settings = new Map<string, string>();
  let isWanted = false;
  let parentIndent = Number.POSITIVE_INFINITY;
  for (const raw of (await readFile(file, "utf8").catch(() => "")).split("\n")) {
    const line = raw.replace(/(^|\s)[#;].*/, "").trimEnd();
    const section = /^\s*\[(.*)\]$/.exec(line)?.[1];
    if (section !== undefined) {
      isWanted = sections.includes(section.trim().replace(/\s+/, " "));
      parentIndent = Number.POSITIVE_INFINITY;
    }
    const [, indent = "", name, value = ""] = /^(\s*)(\w+)\s*=\s*(.*)$/.exec(line) ?? [];
    if (!isWanted || name === undefined || indent.length > parentIndent) continue;
    parentIndent = value === "" ? indent.length : Number.POSITIVE_INFINITY;
    if (value !== "") settings.set(name.toLowerCase(), value);
  }
  return settings;
}

async function providers(): Promise<Providers> {
  try {
    return await import("@aws-sdk/credential-providers");
  } catch (cause) {
    if (fieldOf(cause, "code") !== "ERR_MODULE_NOT_FOUND") throw cause;
    throw new Error(`it needs a package that is not installed; run \`${INSTALL}\``, { cause });
  }
}

/** By default, the SDK waits for STS forever. */
const requestHandler = { connectionTimeout: TIMEOUT_MS, socketTimeout: TIMEOUT_MS };

async function ofProfile(env: Environment, name: string, profile: Settings): Promise<Credentials | undefined> {
  if (profile.size === 0 && "AWS_PROFILE" in env) throw new Error("it does not exist");
  if (!profile.has("role_arn")) {
    const key = keyIn((setting) => profile.get(setting));
    if (key !== undefined || !ISSUERS.some((setting) => profile.has(setting))) return key;
  }
  const options = { profile: name, ...sharedFiles(env), ignoreCache: true, clientConfig: { requestHandler } };
  return await (await providers()).fromIni(options)();
}

async function ofWebIdentity(env: Environment, region = "us-east-1"): Promise<Credentials | undefined> {
  if (!("AWS_WEB_IDENTITY_TOKEN_FILE" in env && "AWS_ROLE_ARN" in env)) return undefined;
  return await (await providers()).fromTokenFile({ clientConfig: { region, requestHandler } })();
}

async function ofContainer(env: Environment): Promise<Credentials | undefined> {
  const isNamed = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" in env || "AWS_CONTAINER_CREDENTIALS_FULL_URI" in env;
  return isNamed ? await (await providers()).fromHttp({})() : undefined;
}

/** Undefined: this is no EC2 instance, it has no role, or the providers are not installed. */
async function ofInstance(env: Environment): Promise<Credentials | undefined> {
  if (env["AWS_EC2_METADATA_DISABLED"]?.toLowerCase() === "true") return undefined;
  try {
    return await (await providers()).fromInstanceMetadata()();
  } catch (error) {
    if (METADATA in env) throw error;
    return undefined;
  }
}
