/**
 * The one place where `connect()` and the CLI resolve endpoints, the CA and credentials. Each comes from the options,
 * else from the environment, else from a profile. The first source that has any credential supplies all of them, so a
 * client never presents two identities.
 *
 * credentials/only-to-their-cluster. The files of an `althing dev` that was found by searching are used only for that
 *     cluster's own endpoints, and its token is sent only over TLS. Another user of the machine can listen on the port
 *     of a stopped node, and at any time on the same port of `::1`, to which `localhost` also resolves.
 * credentials/tls-unless-declined. An endpoint without a scheme gets TLS if a CA or a certificate is configured, or if
 *     a token, a signature or a password would otherwise cross a network in plaintext. Only an explicit `http://`
 *     declines it. A signature does not cover the body, so an attacker could reuse it for another request.
 * credentials/one-branch. If any of the URL, the token, the access key and the SQL user names a branch, all services
 *     use that branch. Otherwise an application could write its rows to a branch, and its files to `main`.
 */
import { BRANCH_NAME_RULE, branchIn, isBranchName } from "../access/branch-name.ts";
import { AlthingError } from "../base/errors.ts";
import { fileError, readPrivateFile, readPublicFile } from "../host/private-file.ts";
import { checkKeyPair, commonNameOf, parseCertificates } from "../host/tls/certificate.ts";
import { isLoopback } from "../wire/address.ts";
import { type FoundProfile, findDevProfile, readClientProfile } from "./client-profile.ts";
import type { Credentials } from "./credentials.ts";
import { DEFAULT_PORT, parseEndpointUrl } from "./endpoint-url.ts";

type Environment = Readonly<Record<string, string | undefined>>;

/** One source of settings. A value takes precedence over the file for it. */
export interface CredentialSource extends Credentials {
  readonly token?: string | undefined;
  readonly caFile?: string | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  readonly tokenFile?: string | undefined;
}

export interface ConnectionRequest extends CredentialSource {
  /** As the user wrote them. Undefined: those of the profile, else the default port on loopback. */
  readonly endpoints: readonly string[] | undefined;
  /** The path of a profile. Default: `ALTHING_PROFILE`, else that of the nearest `althing dev`. */
  readonly profile?: string | undefined;
}

export interface ConnectionSettings {
  /** As they were written, with a scheme where TLS applies. The caller validates them. */
  readonly endpoints: readonly string[];
  readonly credentials: Credentials;
  /** Undefined: none applies. */
  readonly profile: FoundProfile | undefined;
}

/** `directory` is where the search for `althing dev` starts. Fails with CONFIG_INVALID. */
export function resolveConnection(request: ConnectionRequest, env: Environment, directory: string): ConnectionSettings {
  const variable = (name: string): string | undefined => (env[name] === "" ? undefined : env[name]);
  const named = request.profile ?? variable("ALTHING_PROFILE");
  const profile = named === undefined ? devProfileFor(request.endpoints, directory) : readClientProfile(named);
  const fromEnvironment: CredentialSource = {
    caFile: variable("ALTHING_CA_FILE"),
    certFile: variable("ALTHING_CERT_FILE"),
    keyFile: variable("ALTHING_KEY_FILE"),
    token: variable("ALTHING_TOKEN"),
    tokenFile: variable("ALTHING_TOKEN_FILE"),
  };
  const sources: readonly CredentialSource[] = [request, fromEnvironment, profile ?? {}];
  const trust = sources.find(({ ca, caFile }) => (ca ?? caFile) !== undefined);
  const source = sources.find(hasIdentity);
  const empty = ["ALTHING_TOKEN", "ALTHING_TOKEN_FILE", "ALTHING_CERT_FILE"].find((name) => env[name] === "");
  // A script that has failed to create a token must not continue as the profile's user, or as a guest.
  if (empty !== undefined && source !== request && source !== fromEnvironment)
    throw new AlthingError("CONFIG_INVALID", `Cannot use ${empty}: it is empty; set it to a credential, or unset it`);
  const identity = identityOf(source ?? {});
  const hasDevToken = profile?.isDev === true && source === profile;
  const password = env["PGPASSWORD"] ?? ifSet(readLine, "password file", profile?.passwordFile);
  const branch = soleBranch([
    request.branch === "main" ? undefined : request.branch,
    ...[identity.token, identity.accessKey?.id, request.user].map(branchOf),
  ]);
  const credentials = { ...identity, ca: trust && caOf(trust), password, ...(branch !== undefined && { branch }) };
  const wantsTls = identity.cert !== undefined || (trust !== undefined && !(trust === profile && profile.isDev));
  const hasSecret = (identity.token ?? identity.accessKey ?? request.password ?? password) !== undefined;
  const listed = request.endpoints ?? (profile?.endpoints.length === 0 ? undefined : profile?.endpoints);
  const endpoints = (listed ?? [`127.0.0.1:${DEFAULT_PORT}`]).map((text) => {
    const url = urlOf(text);
    if (url === undefined || (text.includes("://") && (!hasDevToken || url.protocol === "https:"))) return text;
    const isExposed = hasSecret && !isLoopback(url.hostname);
    // credentials/tls-unless-declined
    return wantsTls || isExposed || hasDevToken ? `https://${url.hostname}:${url.port === "" ? 80 : url.port}` : text;
  });
  return { endpoints, credentials, profile };
}

const branchOf = (credential: unknown): string | undefined =>
  typeof credential === "string" ? branchIn(credential) : undefined;

/** credentials/one-branch */
function soleBranch(named: readonly (string | undefined)[]): string | undefined {
  const [name, other] = new Set(named.filter((one) => one !== undefined));
  const invalid = [name, other].find((one) => one !== undefined && !isBranchName(one));
  if (invalid !== undefined) throw new AlthingError("CONFIG_INVALID", `Cannot use the branch: ${BRANCH_NAME_RULE}`);
  if (other === undefined) return name;
  const why = `the URL, the options and the credentials name both ${name} and ${other}; use those of one branch`;
  throw new AlthingError("CONFIG_INVALID", `Cannot choose a branch: ${why}`);
}

function urlOf(endpoint: string): URL | undefined {
  const parsed = parseEndpointUrl(endpoint);
  return "url" in parsed ? new URL(parsed.url) : undefined;
}

/** credentials/only-to-their-cluster */
function devProfileFor(endpoints: readonly string[] | undefined, directory: string): FoundProfile | undefined {
  if (endpoints === undefined) return findDevProfile(directory);
  const addresses = endpoints.map(addressOf);
  if (!addresses.every((address) => address?.startsWith("127.0.0.1:") === true)) return undefined;
  const profile = findDevProfile(directory);
  const own = profile?.endpoints.map(addressOf) ?? [];
  return addresses.every((address) => own.includes(address)) ? profile : undefined;
}

const addressOf = (endpoint: string): string | undefined => urlOf(endpoint)?.host.replace(/^localhost:/, "127.0.0.1:");

const hasIdentity = ({ cert, certFile, key, keyFile, token, tokenFile, accessKey }: CredentialSource): boolean =>
  (cert ?? certFile ?? key ?? keyFile ?? token ?? tokenFile ?? accessKey) !== undefined;

function caOf({ ca, caFile = "in the option ca" }: CredentialSource): string {
  const pem = ca ?? readPublicFile("CA certificate", caFile);
  parseCertificates("CA certificate", caFile, pem);
  return pem;
}

function identityOf(source: CredentialSource): Credentials {
  const { certFile, keyFile, tokenFile, accessKey } = source;
  const token = source.token ?? ifSet(readToken, "token file", tokenFile);
  if (token !== undefined && !/^[!-~]+$/.test(token))
    throw new AlthingError("CONFIG_INVALID", "Cannot use the token: it must be one line of ASCII, without spaces");
  if (typeof accessKey?.id === "string" && !/^[!-~]+$/.test(accessKey.id))
    throw new AlthingError("CONFIG_INVALID", "Cannot use the access key: its id must be ASCII, without spaces");
  const cert = source.cert ?? ifSet(readPublicFile, "certificate", certFile);
  const key = source.key ?? ifSet(readPrivateFile, "private key", keyFile);
  if (cert === undefined && key === undefined) return { token, accessKey };
  if (cert === undefined || key === undefined)
    throw new AlthingError("CONFIG_INVALID", "Cannot use the client certificate: set both it and its private key");
  const [leaf] = checkKeyPair({ cert, key }, certFile ?? "in the option cert", keyFile ?? "in the option key");
  return { token, accessKey, cert, key, user: commonNameOf(leaf) };
}

const ifSet = (read: typeof readLine, what: string, file: string | undefined): string | undefined =>
  file === undefined ? undefined : read(what, file);

/** The file has the token alone, or the line that `althing token create` prints. */
const readToken = (what: string, file: string): string => readLine(what, file).replace(/^ALTHING_TOKEN=/, "");

/** Reads a secret without its final line break. Fails with CONFIG_INVALID. */
export function readLine(what: string, file: string): string {
  const line = readPrivateFile(what, file).replace(/\r?\n$/, "");
  if (line === "") throw fileError(what, file, "it is empty", "write the secret into it");
  return line;
}
