/**
 * The configuration of one node, as people write it: in a file, in `ALTHING_*` variables, in flags. This module parses
 * and completes it once; all other code works with `NodeSettings`.
 *
 * Precedence: flags, then environment, then file, then defaults. An unknown key is an error that names the most similar
 * known key. `config/node-options.ts` has the schema, and `completeSettings` checks the rules between options.
 */

import { readFile } from "node:fs/promises";
import path from "node:path";
import { pathToFileURL } from "node:url";
import { textOfFile } from "../../base/bytes.ts";
import { AlthingError, messageOf } from "../../base/errors.ts";
import { splitAddress } from "../../base/split-address.ts";
import { editDistance, suggest } from "../../base/suggest.ts";
import { defaultLimits, defaultTimings, type Limits, type Timings } from "../../config/limits.ts";
import {
  type AutoCompaction,
  type ConsensusEngine,
  checkNodeConfig,
  type GuestAccess,
  type InitialMember,
  type NodeConfig,
  nodeDefaults,
} from "../../config/node-config.ts";
import { processFields } from "../../config/node-options.ts";
import { hasFields, OptionError } from "../../config/option-checks.ts";
import { parseQuorums } from "../../consensus/quorum/spec-text.ts";
import { hasErrno, systemErrorText } from "../../host/system-error.ts";
import type { CertificateFiles } from "../../host/tls/node-certificates.ts";
import { clientUrlOf, isLoopback } from "../../wire/address.ts";
import type { FirstAdministrator } from "../first-administrator.ts";

export interface InitialMemberConfig {
  readonly id: number;
  readonly name?: string;
  /** `host:port` of the peer port. */
  readonly peer: string;
  /** `host:port` of the public port. Default: the peer port - 1. */
  readonly client?: string;
  /** With Paxos: the member votes and stores the log, but no copy of the data. */
  readonly acceptor?: boolean;
}

/** A configuration file. `docs/guide/configuration.md` lists the equivalent flags and environment variables. */
export interface NodeConfigFile {
  /** The node's id, from 1. No other node of the cluster may ever use the same one. */
  readonly id?: number;
  readonly name?: string;
  /** The cluster's name. Nodes of another cluster are rejected. */
  readonly cluster?: string;
  /** The data directory. This and the other paths are relative to the directory of the configuration file. */
  readonly dir?: string;
  /** Further directories for the contents of files, each on a disk of its own. They must exist. Default: none. */
  readonly blobDirs?: readonly string[];
  /** `host:port` of the public port. */
  readonly listen?: string;
  readonly peerListen?: string;
  /** The public address that clients should use, if it differs from `listen`. */
  readonly advertise?: string;
  readonly peerAdvertise?: string;
  /** The initial members of a new cluster, this node among them. */
  readonly initialCluster?: readonly InitialMemberConfig[];
  /** The node was added to a running cluster. */
  readonly join?: boolean;
  readonly consensus?: ConsensusEngine;
  /** For a new cluster on Paxos: the quorums of its initial members, such as `sizes:4,3`. Default: majorities. */
  readonly quorums?: string;
  /** With Paxos: this node votes and stores the log, but no copy of the data. Default: as in the initial cluster. */
  readonly acceptor?: boolean;
  /** A node with a higher priority is preferred as leader. */
  readonly priority?: number;
  /** The node's failure domain, such as a rack or an availability zone. Default: what `althing ring place` has set. */
  readonly zone?: string;
  /** The newest cluster version that this node accepts. Default: the newest that its build supports. */
  readonly clusterVersionMax?: number;
  readonly logLevel?: LogLevel;
  /** A directory with `ca.crt`, `tls.crt` and `tls.key`. Default: `certs` in `dir` if it exists, else the local CA. */
  readonly certsDir?: string;
  /** Another certificate for the public port, and its key. Default: the node's own. */
  readonly publicCertFile?: string;
  readonly publicKeyFile?: string;
  /** The CAs whose client certificates identify users. Default: `ca.crt`. */
  readonly clientCaFile?: string;
  /** From `althing member add`. A node without certificates exchanges it for them. Implies `join`. */
  readonly joinToken?: string;
  /** The user that a new cluster creates, once. `althing init` writes it. */
  readonly administrator?: Omit<FirstAdministrator, "passwordFile">;
  /** A file with the password of that user, whose name defaults to `admin`. Only a new cluster reads it. */
  readonly adminPasswordFile?: string;
  /** Accept clients without TLS from other machines too. */
  readonly insecure?: boolean;
  /**
   * Domains under which S3 clients may put the bucket into the host name, as in `photos.s3.example.com`. Default: none.
   */
  readonly domains?: readonly string[];
  /** Addresses or CIDR networks of reverse proxies whose `X-Forwarded-For` and `-Proto` headers are trusted. */
  readonly trustedProxies?: readonly string[];
  /**
   * The permissions of clients without credentials: `none`, `data` or `all`. Default: `data` if the node listens on
   * loopback, and otherwise `none`, which is then the only valid value.
   */
  readonly guestAccess?: GuestAccess;
  /** A file with the administrator's token. Default: `admin.token` in the data directory, which the node creates. */
  readonly adminTokenFile?: string;
  /** The master keys of server-side encryption: the same on every node, and outside the data directory. */
  readonly masterKeyFile?: string;
  /** Concurrent job tasks on this node. Default: 1 if only this machine can reach the node, else 0. */
  readonly jobSlots?: number;
  /** `off`: tasks run without a sandbox, and only administrators may submit jobs. Default `auto`. */
  readonly jobConfinement?: "auto" | "off";
  /** After SIGTERM, `readyz` fails for this long while clients are still served. Default 5,000, or 0 on loopback. */
  readonly shutdownDelayMs?: number;
  /** After that delay, the longest wait for open transactions and requests. Default 15,000. */
  readonly shutdownGraceMs?: number;
  readonly autoCompaction?: AutoCompaction;
  readonly snapshotBytesPerSecond?: number;
  readonly walSegmentBytes?: number;
  readonly limits?: Partial<Limits>;
  readonly timings?: Partial<Timings>;
}

export type LogLevel = "debug" | "info" | "warn" | "error";

/** The complete and checked configuration: for the node itself, and for the process around it. */
export interface NodeSettings {
  readonly node: NodeConfig;
  /** An absolute path. */
  readonly dir: string;
  /** Absolute paths. */
  readonly blobDirs: readonly string[];
  /** `host:port` of the public port. */
  readonly listen: string;
  readonly logLevel: LogLevel;
  readonly insecure: boolean;
  readonly domains: readonly string[];
  readonly trustedProxies: readonly string[];
  readonly guestAccess?: GuestAccess | undefined;
  readonly adminTokenFile?: string | undefined;
  readonly masterKeyFile?: string | undefined;
  readonly jobSlots: number;
  readonly jobConfinement: "auto" | "off";
  readonly shutdownDelayMs: number;
  readonly shutdownGraceMs: number;
  readonly certificates: CertificateFiles;
  readonly joinToken: string | undefined;
  readonly zone: string | undefined;
  readonly administrator: FirstAdministrator | undefined;
}

/**
 * Validates the content of a file, the environment or the flags. An error names the option as `nameOf` spells it, or
 * else `source` and the path of the option. An option that is `undefined` counts as not set.
 */
export function parseNodeConfig(
  content: unknown,
  source: string,
  nameOf?: (key: string) => string | undefined,
): NodeConfigFile {
  try {
    hasFields(processFields, nameOf)(content, "");
  } catch (error) {
    if (!(error instanceof OptionError)) throw error;
    throw invalid(nameOf === undefined ? `${source}: ${error.message}` : error.message);
  }
  return present(content as NodeConfigFile); // checked above
}

/** Reads a `.json`, `.ts` or `.js` file. A module exports the configuration as `config` or as its default. */
export async function readConfigFile(file: string): Promise<NodeConfigFile> {
  const extension = path.extname(file).toLowerCase();
  let content: unknown;
  if (extension === ".json") {
    let text: string | undefined;
    try {
      text = textOfFile(await readFile(file));
    } catch (error) {
      const reason = !hasErrno(error)
        ? String(error)
        : error.code === "ENOENT"
          ? "the file does not exist"
          : systemErrorText(error);
      throw new AlthingError("CONFIG_INVALID", `Cannot read the configuration ${file}: ${reason}`, { cause: error });
    }
    if (text === undefined)
      throw new AlthingError(
        "CONFIG_INVALID",
        `Cannot read the configuration ${file}: it is not UTF-8 text; save it as UTF-8`,
      );
    try {
      content = JSON.parse(text);
    } catch (error) {
      const reason = `it is not JSON: ${messageOf(error)}`;
      throw new AlthingError("CONFIG_INVALID", `Cannot read the configuration ${file}: ${reason}`, { cause: error });
    }
  } else if ([".ts", ".js", ".mts", ".mjs"].includes(extension)) {
    let module: unknown;
    try {
      // Node.js would replace the invalid bytes, and so change a path.
      if (textOfFile(await readFile(file)) === undefined) throw new Error("it is not UTF-8 text; save it as UTF-8");
      module = await import(pathToFileURL(path.resolve(file)).href);
    } catch (error) {
      const reason = messageOf(error);
      throw new AlthingError("CONFIG_INVALID", `Cannot load the configuration ${file}: ${reason}`, { cause: error });
    }
    const exported = (name: string): unknown =>
      typeof module === "object" && module !== null ? Reflect.get(module, name) : undefined;
    content = exported("config") ?? exported("default");
    if (content === undefined) throw invalid(`${file}: it exports neither config nor a default`);
  } else {
    throw new AlthingError("CONFIG_INVALID", `Cannot read the configuration ${file}: it is neither .json, .ts nor .js`);
  }
  return withAbsolutePaths(parseNodeConfig(content, file), path.dirname(file));
}

function withAbsolutePaths(config: NodeConfigFile, base: string): NodeConfigFile {
  const paths = pathKeys.flatMap((key) => {
    const name = config[key];
    return name === undefined ? [] : [[key, path.resolve(base, name)] as const];
  });
  const blobDirs = config.blobDirs?.map((name) => path.resolve(base, name));
  return { ...config, ...Object.fromEntries(paths), ...(blobDirs && { blobDirs }) };
}

const pathKeys = [
  "dir",
  "adminTokenFile",
  "adminPasswordFile",
  "masterKeyFile",
  "certsDir",
  "publicCertFile",
  "publicKeyFile",
  "clientCaFile",
] as const;

type Environment = Readonly<Record<string, string | undefined>>;

const readList = (text: string): readonly string[] => text.split(",").map((one) => one.trim());

/** The fields that a variable can set. */
const variables: Readonly<
  Record<string, { readonly key: keyof NodeConfigFile; readonly read: (text: string) => unknown }>
> = {
  ALTHING_ID: { key: "id", read: readNumber },
  ALTHING_NAME: { key: "name", read: String },
  ALTHING_CLUSTER: { key: "cluster", read: String },
  ALTHING_DIR: { key: "dir", read: String },
  ALTHING_BLOB_DIRS: { key: "blobDirs", read: readList },
  ALTHING_LISTEN: { key: "listen", read: String },
  ALTHING_PEER_LISTEN: { key: "peerListen", read: String },
  ALTHING_ADVERTISE: { key: "advertise", read: String },
  ALTHING_PEER_ADVERTISE: { key: "peerAdvertise", read: String },
  ALTHING_INITIAL_CLUSTER: {
    key: "initialCluster",
    read: (text) => parseInitialCluster(text, "ALTHING_INITIAL_CLUSTER"),
  },
  ALTHING_JOIN: { key: "join", read: readFlag },
  ALTHING_CONSENSUS: { key: "consensus", read: String },
  ALTHING_QUORUMS: { key: "quorums", read: String },
  ALTHING_ACCEPTOR: { key: "acceptor", read: readFlag },
  ALTHING_ZONE: { key: "zone", read: String },
  ALTHING_CLUSTER_VERSION_MAX: { key: "clusterVersionMax", read: readNumber },
  ALTHING_LOG_LEVEL: { key: "logLevel", read: String },
  ALTHING_CERTS_DIR: { key: "certsDir", read: String },
  ALTHING_PUBLIC_CERT_FILE: { key: "publicCertFile", read: String },
  ALTHING_PUBLIC_KEY_FILE: { key: "publicKeyFile", read: String },
  ALTHING_CLIENT_CA_FILE: { key: "clientCaFile", read: String },
  ALTHING_JOIN_TOKEN: { key: "joinToken", read: String },
  ALTHING_INSECURE: { key: "insecure", read: readFlag },
  ALTHING_DOMAINS: { key: "domains", read: readList },
  ALTHING_TRUSTED_PROXIES: { key: "trustedProxies", read: readList },
  ALTHING_GUEST_ACCESS: { key: "guestAccess", read: String },
  ALTHING_ADMIN_TOKEN_FILE: { key: "adminTokenFile", read: String },
  ALTHING_ADMIN_PASSWORD_FILE: { key: "adminPasswordFile", read: String },
  ALTHING_MASTER_KEY_FILE: { key: "masterKeyFile", read: String },
  ALTHING_SHUTDOWN_DELAY_MS: { key: "shutdownDelayMs", read: readNumber },
  ALTHING_SHUTDOWN_GRACE_MS: { key: "shutdownGraceMs", read: readNumber },
  ALTHING_JOB_SLOTS: { key: "jobSlots", read: readNumber },
  ALTHING_JOB_CONFINEMENT: { key: "jobConfinement", read: String },
};

/** Names by analogy with other servers, such as ETCD_DATA_DIR. */
const otherNames: Readonly<Record<string, string>> = {
  ALTHING_DATA_DIR: "ALTHING_DIR",
  ALTHING_CONFIG_FILE: "ALTHING_CONFIG",
  ALTHING_NODE_ID: "ALTHING_ID",
};

/**
 * The configuration in the `ALTHING_*` variables, and the names of variables that look like a misspelled known one.
 * Other unknown variables are no error, unlike unknown keys in a file, because the environment may add its own:
 * Kubernetes sets ALTHING_SERVICE_HOST for a service called althing.
 */
export function configFromEnvironment(env: Environment): {
  readonly config: NodeConfigFile;
  readonly mistyped: readonly { readonly name: string; readonly suggestion: string }[];
} {
  const content: Record<string, unknown> = {};
  const mistyped: { readonly name: string; readonly suggestion: string }[] = [];
  for (const [name, text] of Object.entries(env)) {
    if (!name.startsWith("ALTHING_") || text === undefined || text === "") continue;
    const variable = variables[name];
    if (variable !== undefined) {
      content[variable.key] = variable.read(text);
    } else {
      const similar = suggest(name, Object.keys(variables));
      const suggestion = similar !== undefined && editDistance(name, similar) <= 2 ? similar : otherNames[name];
      if (suggestion !== undefined) mistyped.push({ name, suggestion });
    }
  }
  return { config: parseNodeConfig(content, "the environment (ALTHING_*)", variableOf), mistyped };
}

function variableOf(key: string): string | undefined {
  return Object.entries(variables).find(([, variable]) => variable.key === key)?.[0];
}

function readNumber(text: string): unknown {
  return /^-?\d+$/.test(text) ? Number(text) : text; // the schema reports what is wrong
}

function readFlag(text: string): unknown {
  if (["1", "true", "yes", "on"].includes(text.toLowerCase())) return true;
  if (["0", "false", "no", "off"].includes(text.toLowerCase())) return false;
  return text; // the schema reports what is wrong
}

/** Parses `1=10.0.0.1:7401,2=10.0.0.2:7401`. Each member is `ID=PEER[@CLIENT][+acceptor]`. */
export function parseInitialCluster(text: string, source: string): readonly InitialMemberConfig[] {
  return text
    .split(",")
    .filter((part) => part.trim() !== "")
    .map((part) => {
      const match = /^\s*(\d+)=([^@]+?)(?:@(.+?))?(\+acceptor)?\s*$/.exec(part);
      const [, id, peer, client, kind] = match ?? [];
      if (id === undefined || peer === undefined) {
        throw invalid(`${source}: "${part.trim()}" is not ID=HOST:PEERPORT`);
      }
      const member = client === undefined ? { id: Number(id), peer } : { id: Number(id), peer, client };
      return kind === undefined ? member : { ...member, acceptor: true };
    });
}

/** Merges the layers (an earlier one wins), fills in the defaults and checks the rules that concern several fields. */
export function completeSettings(layers: readonly NodeConfigFile[]): NodeSettings {
  const merged = layers.reduceRight<NodeConfigFile>((below, layer) => ({ ...below, ...layer }), {});
  const id = merged.id ?? 1;
  const name = merged.name ?? `node-${id}`;
  const listen = merged.listen ?? "127.0.0.1:7400";
  const peerListen = merged.peerListen ?? shiftPort(listen, 1);
  const join = merged.join === true || merged.joinToken !== undefined;
  const own = join ? undefined : merged.initialCluster?.find((member) => member.id === id);
  const advertise = merged.advertise ?? reachableAddress(listen, merged.peerAdvertise, own);
  const peerAddress = merged.peerAdvertise ?? peerListen;
  for (const text of [advertise, peerAddress]) {
    if (splitAddress(text)?.port === 0)
      throw invalid(`${text} has no port that others could connect to`, "name a port");
  }
  if (listen === peerListen) throw invalid(`the public and the peer address are the same, ${listen}`);
  const members = merged.initialCluster ?? [{ id, name, peer: peerAddress, client: advertise }];
  requireDistinct(members);
  const { insecure = false, joinToken } = merged;
  // sandbox/own-files: the job worker, which hides these files, has another working directory.
  const paths = withAbsolutePaths(merged, ".");
  const { dir = path.resolve(`.althing/node-${id}`), certsDir, publicCertFile, publicKeyFile, clientCaFile } = paths;
  if (!join && !members.some((member) => member.id === id)) {
    throw invalid(
      `the initial cluster does not name this node, id ${id}`,
      "add it, or use --join for a running cluster",
    );
  }
  const initialMembers = members.map((member) =>
    initialMember(member.id === id ? { name, client: advertise, ...member } : member, insecure),
  );
  const node: NodeConfig = {
    ...nodeDefaults,
    ...present({
      cluster: merged.cluster,
      consensus: merged.consensus,
      priority: merged.priority,
      clusterVersionMax: merged.clusterVersionMax,
      autoCompaction: merged.autoCompaction,
      snapshotBytesPerSecond: merged.snapshotBytesPerSecond,
      walSegmentBytes: merged.walSegmentBytes,
    }),
    id,
    name,
    peerListen,
    ...(merged.peerAdvertise === undefined ? {} : { peerAddress }),
    clientUrls: [clientUrlOf(advertise, { insecure })],
    initialMembers: join ? undefined : initialMembers,
    acceptor: merged.acceptor ?? (!join && members.find((member) => member.id === id)?.acceptor === true),
    ...(merged.quorums === undefined ? {} : { quorums: parseQuorums(merged.quorums) }),
    limits: { ...defaultLimits, ...nested(layers, (layer) => layer.limits) },
    timings: { ...defaultTimings, ...nested(layers, (layer) => layer.timings) },
  };
  checkNodeConfig(node);
  return {
    node,
    dir,
    blobDirs: paths.blobDirs ?? [],
    listen,
    logLevel: merged.logLevel ?? "info",
    insecure,
    domains: merged.domains ?? [],
    trustedProxies: merged.trustedProxies ?? [],
    guestAccess: merged.guestAccess,
    adminTokenFile: paths.adminTokenFile,
    masterKeyFile: paths.masterKeyFile,
    jobSlots: jobSlotsOf(merged, listen),
    jobConfinement: merged.jobConfinement ?? "auto",
    // No load balancer probes a node on loopback.
    shutdownDelayMs: merged.shutdownDelayMs ?? (isOnLoopback(listen) ? 0 : 5_000),
    shutdownGraceMs: merged.shutdownGraceMs ?? 15_000,
    certificates: { certsDir, publicCertFile, publicKeyFile, clientCaFile },
    joinToken,
    zone: merged.zone,
    administrator: administratorOf(paths),
  };
}

/** No client can connect to a wildcard address, so it is replaced by one that the other nodes know for this node. */
function reachableAddress(listen: string, peerAdvertise: string | undefined, own?: InitialMemberConfig): string {
  const { host, port } = splitAddress(listen) ?? {};
  if (host !== "0.0.0.0" && host !== "[::]") return listen;
  if (own?.client !== undefined) return own.client;
  return `${splitAddress(peerAdvertise ?? own?.peer ?? listen)?.host}:${port}`;
}

function administratorOf({ administrator, adminPasswordFile }: NodeConfigFile): FirstAdministrator | undefined {
  if (adminPasswordFile === undefined) return administrator;
  if (administrator?.passwordVerifier !== undefined) {
    throw invalid("adminPasswordFile and administrator.passwordVerifier both set the first password", "remove one");
  }
  return { name: administrator?.name ?? "admin", passwordFile: adminPasswordFile };
}

/** Submitting a job runs code on the nodes. Remote users may do that only if the operator opts in. */
function jobSlotsOf({ jobSlots }: NodeConfigFile, listen: string): number {
  if (process.platform !== "win32") return jobSlots ?? (isOnLoopback(listen) ? 1 : 0);
  if (jobSlots === undefined || jobSlots === 0) return 0;
  throw invalid("a node on Windows cannot run jobs, because they need Unix sockets", "set jobSlots to 0");
}

const isOnLoopback = (listen: string): boolean => isLoopback(splitAddress(listen)?.host ?? "");

function initialMember({ id, name, peer, client, acceptor }: InitialMemberConfig, insecure: boolean): InitialMember {
  return {
    ...(acceptor === undefined ? {} : { acceptor }),
    id,
    name: name ?? `node-${id}`,
    address: peer,
    clientUrls: [clientUrlOf(client ?? shiftPort(peer, -1), { insecure })],
  };
}

function requireDistinct(members: readonly InitialMemberConfig[]): void {
  if (new Set(members.map((member) => member.peer)).size !== members.length) {
    throw invalid("the initial cluster names a peer address twice");
  }
}

/** The initial members of a new cluster, without a node's own settings. Throws CONFIG_INVALID. */
export function initialMembersOf(members: readonly InitialMemberConfig[]): readonly InitialMember[] {
  const { initialCluster } = parseNodeConfig({ initialCluster: members }, "the initial cluster");
  if (initialCluster === undefined || initialCluster.length === 0) throw invalid("the initial cluster is empty");
  if (new Set(initialCluster.map((member) => member.id)).size !== initialCluster.length) {
    throw invalid("the initial cluster names an id twice");
  }
  requireDistinct(initialCluster);
  return initialCluster.map((member) => initialMember(member, false));
}

/** Nested records are merged key by key. */
function nested<T extends object>(
  layers: readonly NodeConfigFile[],
  pick: (layer: NodeConfigFile) => T | undefined,
): Partial<T> {
  return layers.reduceRight<Partial<T>>((below, layer) => ({ ...below, ...pick(layer) }), {});
}

/** Removes the keys whose value is undefined, so that spreading the result keeps the defaults. */
function present<T extends object>(values: T): { [K in keyof T]?: Exclude<T[K], undefined> } {
  const known = Object.fromEntries(Object.entries(values).filter(([, value]) => value !== undefined));
  return known as { [K in keyof T]?: Exclude<T[K], undefined> }; // fromEntries loses the type of the keys
}

/** Port 0, which means any free port, stays 0. */
function shiftPort(text: string, by: number): string {
  const parts = splitAddress(text);
  if (parts === undefined) throw invalid(`${text} is not host:port`);
  const port = parts.port === 0 ? 0 : parts.port + by;
  if (port < 0 || port > 65_535) throw invalid(`no port is available after ${text}`, "name both addresses");
  return `${parts.host}:${port}`;
}

function invalid(reason: string, next?: string): AlthingError {
  return new AlthingError("CONFIG_INVALID", `Cannot use the configuration: ${reason}`, { details: { next } });
}
