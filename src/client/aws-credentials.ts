/**
 * Finds the endpoint, the region and the credentials for an S3 server, in the order of the AWS SDKs: the environment,
 * a profile of the shared files, a web identity token, a container's endpoint, and the metadata of an EC2 instance.
 * Source  AWS SDKs and Tools Reference Guide: "Standardized credential providers", "Shared config files".
 * Leaves  profiles that assume a role or use IAM Identity Center to the AWS CLI, which also keeps their sessions.
 */

import { exec, execFile } from "node:child_process";
import { readFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { AlthingError, messageOf } from "../base/errors.ts";
import { redactedUrl } from "../base/redacted-url.ts";
import { fieldOf, jsonOf } from "./http/response-error.ts";
import type { S3Access } from "./s3-client.ts";

type Environment = Readonly<Record<string, string | undefined>>;
type Key = Pick<S3Access, "accessKey" | "sessionToken">;
type Settings = ReadonlyMap<string, string>;

const METADATA_TIMEOUT_MS = 1_000;
const TIMEOUT_MS = 30_000;

/** Without credentials, requests are not signed. Fails with CONFIG_INVALID if a configured source fails. */
export async function findS3Access(given: Environment): Promise<S3Access> {
  const env: Environment = Object.fromEntries(Object.entries(given).filter(([, value]) => value !== ""));
  const name = env["AWS_PROFILE"] ?? "default";
  const profile = await profileOf(env, name);
  const region = env["AWS_REGION"] ?? env["AWS_DEFAULT_REGION"] ?? profile.get("region");
  const endpoint = env["AWS_ENDPOINT_URL_S3"] ?? env["AWS_ENDPOINT_URL"] ?? profile.get("endpoint_url");
  const sources: readonly (readonly [source: string, find: () => Promise<Key | undefined> | Key | undefined])[] = [
    ["the environment", () => keyOf(env["AWS_ACCESS_KEY_ID"], env["AWS_SECRET_ACCESS_KEY"], env["AWS_SESSION_TOKEN"])],
    [`the profile ${name}`, () => ofProfile(env, name, profile)],
    ["AWS_WEB_IDENTITY_TOKEN_FILE", () => ofWebIdentity(env, region)],
    ["the container's endpoint", () => ofContainer(env)],
    // Another S3 server does not know the role of an instance.
    ["the instance metadata", () => (endpoint === undefined || METADATA in env ? ofInstance(env) : undefined)],
  ];
  for (const [source, find] of sources) {
    try {
      const key = await find();
      if (key !== undefined) return { endpoint, region, ...key };
    } catch (cause) {
      const next = "Correct that, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
      const message = `Cannot get AWS credentials from ${source}: ${messageOf(cause).trim()}. ${next}`;
      throw new AlthingError("CONFIG_INVALID", message, { cause });
    }
  }
  return { endpoint, region };
}

const keyOf = (id: unknown, secret: unknown, token: unknown): Key | undefined =>
  typeof id === "string" && typeof secret === "string"
    ? { accessKey: { id, secret }, sessionToken: typeof token === "string" ? token : undefined }
    : undefined;

/** The text may contain secrets, so no error quotes it. */
function keyIn(text: string): Key {
  const json = jsonOf(Buffer.from(text));
  const token = fieldOf(json, "SessionToken") ?? fieldOf(json, "Token");
  const key = keyOf(fieldOf(json, "AccessKeyId"), fieldOf(json, "SecretAccessKey"), token);
  if (key === undefined) throw new Error("its response has no AccessKeyId and SecretAccessKey");
  return key;
}

async function profileOf(env: Environment, name: string): Promise<Settings> {
  const directory = join(env["HOME"] ?? homedir(), ".aws");
  const config = env["AWS_CONFIG_FILE"] ?? join(directory, "config");
  const credentials = env["AWS_SHARED_CREDENTIALS_FILE"] ?? join(directory, "credentials");
  const sections = name === "default" ? [name, `profile ${name}`] : [`profile ${name}`];
  return new Map([...(await settingsIn(config, sections)), ...(await settingsIn(credentials, [name]))]);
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

async function ofProfile(env: Environment, name: string, profile: Settings): Promise<Key | undefined> {
  if (profile.size === 0 && "AWS_PROFILE" in env) throw new Error("it does not exist");
  const options = { env, timeout: TIMEOUT_MS };
  if (["role_arn", "sso_session", "sso_start_url", "login_session"].some((setting) => profile.has(setting))) {
    const args = ["configure", "export-credentials", "--profile", name, "--format", "process"];
    const { stdout } = await promisify(execFile)("aws", args, options).catch((error: unknown) => {
      throw fieldOf(error, "code") === "ENOENT"
        ? new Error("it needs version 2 of the AWS CLI, which is not installed")
        : error;
    });
    return keyIn(stdout);
  }
  const key = keyOf(
    profile.get("aws_access_key_id"),
    profile.get("aws_secret_access_key"),
    profile.get("aws_session_token"),
  );
  const command = profile.get("credential_process");
  return key ?? (command === undefined ? undefined : keyIn((await promisify(exec)(command, options)).stdout));
}

async function ofWebIdentity(env: Environment, region = "us-east-1"): Promise<Key | undefined> {
  const { AWS_WEB_IDENTITY_TOKEN_FILE: file, AWS_ROLE_ARN: role, AWS_ROLE_SESSION_NAME: session = "althing-job" } = env;
  if (file === undefined || role === undefined) return undefined;
  const url = env["AWS_ENDPOINT_URL_STS"] ?? env["AWS_ENDPOINT_URL"] ?? `https://sts.${region}.amazonaws.com`;
  const body = new URLSearchParams({
    ...{ Action: "AssumeRoleWithWebIdentity", Version: "2011-06-15", RoleArn: role, RoleSessionName: session },
    WebIdentityToken: (await readFile(file, "utf8")).trim(),
  });
  const xml = await textAt(url, { method: "POST", body });
  const element = (tag: string): string | undefined => new RegExp(`<${tag}>([^<]*)`).exec(xml)?.[1]?.trim();
  const key = keyOf(element("AccessKeyId"), element("SecretAccessKey"), element("SessionToken"));
  if (key === undefined) throw new Error(`the response of ${url} has no credentials`);
  return key;
}

async function ofContainer(env: Environment): Promise<Key | undefined> {
  const { AWS_CONTAINER_CREDENTIALS_RELATIVE_URI: path, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: file } = env;
  const url = path === undefined ? env["AWS_CONTAINER_CREDENTIALS_FULL_URI"] : `http://169.254.170.2${path}`;
  if (url === undefined) return undefined;
  const { protocol, hostname } = new URL(url);
  const isLocal = /^(localhost|127(\.\d+){3}|\[::1\]|169\.254\.170\.23?|\[fd00:ec2::23\])$/.test(hostname);
  if (protocol !== "https:" && !isLocal) throw new Error(`${redactedUrl(url)} is neither local nor HTTPS`);
  const token = file === undefined ? env["AWS_CONTAINER_AUTHORIZATION_TOKEN"] : (await readFile(file, "utf8")).trim();
  return keyIn(await textAt(url, { headers: token === undefined ? {} : { authorization: token } }));
}

const METADATA = "AWS_EC2_METADATA_SERVICE_ENDPOINT";

/** IMDSv2. Undefined: this is no EC2 instance, or it has no role. */
async function ofInstance(env: Environment): Promise<Key | undefined> {
  if (env["AWS_EC2_METADATA_DISABLED"]?.toLowerCase() === "true") return undefined;
  const base = `${(env[METADATA] ?? "http://169.254.169.254").replace(/\/$/, "")}/latest`;
  const request = { method: "PUT", headers: { "x-aws-ec2-metadata-token-ttl-seconds": "60" } };
  const timeoutMs = METADATA in env ? TIMEOUT_MS : METADATA_TIMEOUT_MS;
  const token = await textAt(`${base}/api/token`, request, timeoutMs).catch(() => undefined);
  if (token === undefined) return undefined;
  const roles = `${base}/meta-data/iam/security-credentials/`;
  const headers = { "x-aws-ec2-metadata-token": token };
  const role = await textAt(roles, { headers }).catch(() => undefined);
  return role === undefined ? undefined : keyIn(await textAt(roles + role.trim(), { headers }));
}

async function textAt(url: string, request: RequestInit, timeoutMs = TIMEOUT_MS): Promise<string> {
  const response = await fetch(url, { ...request, signal: AbortSignal.timeout(timeoutMs) });
  if (!response.ok) throw new Error(`${url} responded with ${response.status}`);
  return await response.text();
}
