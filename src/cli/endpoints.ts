/**
 * Finds the cluster that a command talks to: from `--endpoints`, else ALTHING_ENDPOINTS, else ALTHING_URL, else a named
 * profile, else ETCDCTL_ENDPOINTS, else the nearest local cluster, else the project's embedded node, else the default
 * port on loopback. `client/connection-settings.ts` resolves the profile and the credentials.
 */

import { readFileSync } from "node:fs";
import path from "node:path";
import { branchIn } from "../access/branch-name.ts";
import { redactedUrl } from "../base/redacted-url.ts";
import { type FoundProfile, findDevProfile } from "../client/client-profile.ts";
import { resolveConnection } from "../client/connection-settings.ts";
import type { Credentials } from "../client/credentials.ts";
import { parseEndpointUrl } from "../client/endpoint-url.ts";
import { parseOpenUrl, splitBranch } from "../client/open-url.ts";
import type { AccessKey } from "../client/request-signer.ts";
import { isLoopback } from "../wire/address.ts";
import type { ClientOptions, CommandContext } from "./context.ts";
import { embeddedConnection, findEmbeddedDirectory } from "./embedded-owner.ts";
import { CliFailure } from "./failure.ts";

export type EndpointSource =
  | "--endpoints"
  | "ALTHING_ENDPOINTS"
  | "ALTHING_URL"
  | "ETCDCTL_ENDPOINTS"
  | "the profile"
  | "the embedded node"
  | "the default";

export interface Endpoints {
  /** URLs, at least one. */
  readonly urls: readonly string[];
  readonly source: EndpointSource;
  readonly credentials: Credentials;
  readonly profile: FoundProfile | undefined;
}

/** As `resolveEndpoints`, in the working directory. */
export function endpointsOf({ env }: CommandContext, options: ClientOptions): Endpoints {
  return resolveEndpoints(options, env, process.cwd());
}

export function resolveEndpoints(options: ClientOptions, env: CommandContext["env"], directory: string): Endpoints {
  // ETCDCTL_ENDPOINTS may name another cluster, which must not receive the credentials of the profile.
  const hasProfile = (options.profile ?? env["ALTHING_PROFILE"] ?? "") !== "";
  const variable = (["ALTHING_ENDPOINTS", "ALTHING_URL", "ETCDCTL_ENDPOINTS"] as const).find(
    (name) => (env[name] ?? "").trim() !== "" && !(hasProfile && name === "ETCDCTL_ENDPOINTS"),
  );
  const url = options.endpoints ?? (variable === undefined ? undefined : env[variable]);
  const [list] = url === undefined ? [] : splitBranch(url);
  // If other endpoints dropped the branch of a variable, the command would change `main`.
  const withBranch = [url, env["ALTHING_ENDPOINTS"], env["ALTHING_URL"]].find((one) => one?.includes("?branch="));
  const [, branch] = withBranch === undefined ? [] : splitBranch(withBranch);
  const { caFile, certFile, keyFile, tokenFile } = options;
  const isNamed = [certFile, tokenFile, env["ALTHING_TOKEN"], env["ALTHING_TOKEN_FILE"], env["ALTHING_CERT_FILE"]].some(
    Boolean,
  );
  const maySearch = list === undefined && !hasProfile && findDevProfile(directory) === undefined;
  const dir = maySearch ? findEmbeddedDirectory(directory) : directoryIn(list, directory);
  const embedded = dir === undefined ? undefined : embeddedConnection(dir);
  const found = dir === undefined ? undefined : "the embedded node";
  const given = options.endpoints === undefined ? (variable ?? found) : "--endpoints";
  const request = { ca: embedded?.ca, caFile, certFile, keyFile, profile: options.profile, branch };
  const listed = embedded?.endpoints ?? (list === undefined ? undefined : entriesOf(list));
  // An empty variable must fail, and not fall back to the administrator.
  const hasVariable = ["ALTHING_TOKEN", "ALTHING_TOKEN_FILE", "ALTHING_CERT_FILE"].some(
    (name) => env[name] !== undefined,
  );
  const resolve = (accessKey?: AccessKey): Endpoints => {
    const ownToken = isNamed || hasVariable || accessKey !== undefined ? tokenFile : embedded?.tokenFile;
    const settings = resolveConnection(
      { ...request, tokenFile: ownToken, endpoints: listed, accessKey },
      env,
      directory,
    );
    const { endpoints, credentials, profile } = settings;
    const source = given ?? ((profile?.endpoints.length ?? 0) > 0 ? "the profile" : "the default");
    return { urls: parseEndpoints(endpoints.join(","), source), source, credentials, profile };
  };
  const resolved = resolve();
  const { credentials, profile, urls } = resolved;
  // The local administrator's token is a default, so an access key takes precedence over it.
  const hasIdentity =
    isNamed ||
    (profile?.isDev !== true &&
      embedded?.tokenFile === undefined &&
      (credentials.token ?? credentials.cert) !== undefined);
  const accessKey = hasIdentity ? undefined : accessKeyFor(urls, env, profile);
  return accessKey === undefined ? resolved : resolve(accessKey); // credentials/tls-unless-declined
}

/** The data directory, if `list` is a URL of `open()` that names one. */
function directoryIn(list: string | undefined, base: string): string | undefined {
  if (list === undefined || !/^(?:file|memory):/i.test(list)) return undefined;
  const target = parseOpenUrl(list, base);
  if (target.type === "directory") return target.dir;
  throw new CliFailure("usage", "Cannot reach memory:, which exists only inside its application", {
    next: "use a directory, as in file:data, or pass --endpoints",
  });
}

/**
 * Reads the access key from the variables that `althing key create` prints. For a local node, it ignores a key of AWS
 * or of another S3 server, such as a backup target, and that of the administrator which `althing dev` has stored.
 */
function accessKeyFor(
  urls: readonly string[],
  env: CommandContext["env"],
  profile: FoundProfile | undefined,
): AccessKey | undefined {
  const { AWS_ACCESS_KEY_ID: id = "", AWS_SECRET_ACCESS_KEY: secret = "" } = env;
  if (id === "") return undefined;
  const isLocal = urls.every((url) => isLoopback(new URL(url).hostname));
  const s3Endpoint = [env["AWS_ENDPOINT_URL_S3"], env["AWS_ENDPOINT_URL"]].find(
    (url) => url !== undefined && url !== "",
  );
  const isForeign = !/^AL\w{18}$/.test(id) || namesOtherServer(s3Endpoint, [...urls, ...(profile?.endpoints ?? [])]);
  // If a branch's key were ignored, the command would change `main`.
  const mayIgnore = isLocal && branchIn(id) === undefined;
  if (mayIgnore && (isForeign || (profile?.isDev === true && isStoredKey(id, profile)))) return undefined;
  if (secret !== "") return { id, secret };
  throw new CliFailure("usage", "Cannot use AWS_ACCESS_KEY_ID: set AWS_SECRET_ACCESS_KEY too, or unset both");
}

/** Whether the S3 endpoint is none of the local nodes at `urls`. */
function namesOtherServer(endpoint: string | undefined, urls: readonly string[]): boolean {
  const server = URL.parse(endpoint ?? "");
  return server !== null && !(isLoopback(server.hostname) && urls.some((url) => URL.parse(url)?.port === server.port));
}

function isStoredKey(id: string, { directory }: FoundProfile): boolean {
  try {
    return readFileSync(path.join(directory, "credentials"), "utf8").includes(id);
  } catch {
    return false;
  }
}

const entriesOf = (list: string): readonly string[] =>
  list
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");

/** Parses a comma-separated list of `host:port`, `host` or URLs into URLs without a path. */
export function parseEndpoints(list: string, source: EndpointSource): readonly string[] {
  const urls = entriesOf(list).map((part) => parseEndpoint(part, source));
  if (urls.length === 0) throw new CliFailure("usage", `Cannot use ${source}: it contains no endpoint`);
  return [...new Set(urls)];
}

function parseEndpoint(text: string, source: EndpointSource): string {
  const read = parseEndpointUrl(text);
  if ("url" in read) return read.url;
  throw new CliFailure("usage", `Cannot use the endpoint ${redactedUrl(text)} of ${source}: ${read.reason}`, {
    next: "use host:port, for example 127.0.0.1:7400",
  });
}
