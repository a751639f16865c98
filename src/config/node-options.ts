/**
 * The schema of a node's options. Configuration files, environment variables, flags, `start()` and `replicate()` all
 * validate against it, so an option has the same rule and the same error message everywhere. Unknown options are
 * rejected.
 */
import { AlthingError } from "../base/errors.ts";
import { parseQuorums } from "../consensus/quorum/spec-text.ts";
import { defaultLimits, defaultTimings, type Timings } from "./limits.ts";
import { type AutoCompaction, consensusEngines, guestAccessLevels, ZONE_PATTERN, ZONE_RULE } from "./node-config.ts";
import {
  type Check,
  checkOptions,
  hasFields,
  hasMethods,
  isAddress,
  isBoolean,
  isDomain,
  isDuration,
  isIntegerFrom,
  isListOf,
  isNetwork,
  isOneOf,
  isPath,
  isString,
  mustBe,
  OptionError,
  optional,
  someNumbersOf,
} from "./option-checks.ts";

const MAX_NAME_LENGTH = 128;
const MAX_JOB_SLOTS = 64;
const MAX_SHUTDOWN_MS = 3_600_000;

const isId = isIntegerFrom(1);

const isName: Check = (value, at) => {
  isString(value, at);
  if (String(value).length <= MAX_NAME_LENGTH) return;
  throw new OptionError(at, `${at} must have at most ${MAX_NAME_LENGTH} characters`);
};

const isZone: Check = (value, at) => {
  isString(value, at);
  if (!ZONE_PATTERN.test(String(value))) throw new OptionError(at, `${at} must have ${ZONE_RULE}`);
};

/** Checks only the notation. `checkNodeConfig` checks that the quorums are safe for the members. */
const isQuorumsText: Check = (value, at) => {
  isString(value, at);
  try {
    parseQuorums(String(value));
  } catch (error) {
    if (!(error instanceof AlthingError)) throw error;
    throw new OptionError(at, `${at}: ${error.message.replace(/^Cannot/, "cannot")}`);
  }
};

const isLimits: Check = (value, at) => {
  someNumbersOf(defaultLimits)(value, at);
  for (const [name, given] of Object.entries(value as Readonly<Record<string, number>>)) {
    const field = `${at}.${name}`;
    const standard: unknown = Reflect.get(defaultLimits, name);
    if (given === 0 && standard !== 0 && name.endsWith("Max")) throw notDisabled(field);
  }
};

/** The WAL writes whole sectors, and its recovery reads a segment with one call. */
const isSegmentSize: Check = (value, at) => {
  isIntegerFrom(64 * 1024, 1024 ** 3)(value, at);
  if (Number(value) % 512 !== 0) throw mustBe(at, "a multiple of 512", value);
};

/** With 0, these would expire at once. */
const timeouts: readonly (keyof Timings)[] = ["callTimeoutMs", "diskStallMs", "unreadMs", "watchProgressMs"];

const isTimings: Check = (value, at) => {
  someNumbersOf(defaultTimings)(value, at);
  const name = timeouts.find((one) => (value as Partial<Timings>)[one] === 0);
  if (name !== undefined) throw notDisabled(`${at}.${name}`);
};

const notDisabled = (field: string): OptionError =>
  new OptionError(field, `${field} must be at least 1; 0 does not disable it`);

/** In etcd a retention of 0 disables compaction. Here it would delete the whole history. */
const isAutoCompaction: Check = (value, at) => {
  hasFields({ mode: isOneOf(["off", "revision", "periodic"]), keep: isIntegerFrom(0) })(value, at);
  const { mode, keep } = value as AutoCompaction; // checked above
  if (mode !== "off" && keep === 0)
    throw new OptionError(
      `${at}.keep`,
      `${at}.keep must be at least 1; 0 does not disable it, but the mode "off" does`,
    );
};

/** The options of every node. */
const tuningFields = {
  limits: optional(isLimits),
  timings: optional(isTimings),
};

/** The options of a node that serves clients, whether it is a process or embedded. */
const serverFields = {
  ...tuningFields,
  dir: optional(isPath),
  blobDirs: optional(isListOf(isPath)),
  consensus: optional(isOneOf(consensusEngines)),
  insecure: optional(isBoolean),
  guestAccess: optional(isOneOf(guestAccessLevels)),
  certsDir: optional(isPath),
  publicCertFile: optional(isPath),
  publicKeyFile: optional(isPath),
  clientCaFile: optional(isPath),
  masterKeyFile: optional(isPath),
  domains: optional(isListOf(isDomain)),
  jobSlots: optional(isIntegerFrom(0, MAX_JOB_SLOTS)),
  trustedProxies: optional(isListOf(isNetwork)),
  autoCompaction: optional(isAutoCompaction),
};

/** The options of a node process: the keys of `NodeConfigFile`. */
export const processFields: Readonly<Record<string, Check>> = {
  ...serverFields,
  id: optional(isId),
  name: optional(isName),
  cluster: optional(isName),
  adminTokenFile: optional(isPath),
  adminPasswordFile: optional(isPath),
  zone: optional(isZone),
  joinToken: optional(isString),
  administrator: optional(hasFields({ name: isName, passwordVerifier: optional(isString) })),
  listen: optional(isAddress),
  peerListen: optional(isAddress),
  advertise: optional(isAddress),
  peerAdvertise: optional(isAddress),
  initialCluster: optional(
    isListOf(
      hasFields({
        id: isId,
        name: optional(isName),
        peer: isAddress,
        client: optional(isAddress),
        acceptor: optional(isBoolean),
      }),
    ),
  ),
  join: optional(isBoolean),
  quorums: optional(isQuorumsText),
  acceptor: optional(isBoolean),
  priority: optional(isIntegerFrom(0)),
  clusterVersionMax: optional(isId),
  logLevel: optional(isOneOf(["debug", "info", "warn", "error"])),
  shutdownDelayMs: optional(isIntegerFrom(0, MAX_SHUTDOWN_MS)),
  shutdownGraceMs: optional(isIntegerFrom(0, MAX_SHUTDOWN_MS)),
  jobConfinement: optional(isOneOf(["auto", "off"])),
  // At a much lower rate, the receiver would take the pause after a chunk for an abandoned transfer.
  snapshotBytesPerSecond: optional(isIntegerFrom(128 * 1024)),
  walSegmentBytes: optional(isSegmentSize),
};

/** The fields of a `QuorumSpec`. Whether it is safe depends on the members. */
const quorumFields: Readonly<Record<string, Readonly<Record<string, Check>>>> = {
  majority: {},
  sizes: { phase1: isId, phase2: isId },
  weighted: { weights: isListOf(hasFields({ id: isId, weight: isIntegerFrom(0) })), phase1: isId, phase2: isId },
  grid: { rows: isListOf(isListOf(isId)) },
  zones: { zones: isListOf(isListOf(isId)), zonesLost: isIntegerFrom(0) },
};

const isQuorums: Check = (value, at) => {
  const type: unknown = typeof value === "object" && value !== null ? Reflect.get(value, "type") : undefined;
  isOneOf(Object.keys(quorumFields))(type, `${at}.type`);
  hasFields({ type: isString, ...quorumFields[String(type)] })(value, at);
};

/** `undefined` means that the node waits to be added. `requirePresent` rejects a field that was simply omitted. */
function isMemberList(fields: Readonly<Record<string, Check>>): Check {
  return optional(isListOf(hasFields(fields)));
}

function requirePresent(owner: unknown, key: string, at: string): void {
  if (typeof owner !== "object" || owner === null || Object.hasOwn(owner, key)) return;
  throw new OptionError(at, `${at} is missing; the value undefined means: wait until a member adds this node`);
}

const clusterFields = hasFields({
  id: isId,
  peerListen: isAddress,
  members: isMemberList({ id: isId, name: isName, address: isAddress, clientUrls: isListOf(isString) }),
  name: optional(isName),
});

const startFields = hasFields({
  ...serverFields,
  memory: optional(isBoolean),
  from: optional((value, at) => {
    // Not `instanceof`: a test runner may have created the array in another context.
    if (Object.prototype.toString.call(value) !== "[object Uint8Array]")
      throw mustBe(at, "the bytes of node.image()", value);
  }),
  listen: optional((value, at) => (value === false ? undefined : isAddress(value, at))),
  cluster: optional((value, at) => {
    clusterFields(value, at);
    requirePresent(value, "members", `${at}.members`);
  }),
  quorums: optional((value, at) => (typeof value === "string" ? isQuorumsText(value, at) : isQuorums(value, at))),
  observer: optional(hasMethods(["observe"])),
  thread: optional(isBoolean),
  signal: optional(hasMethods(["addEventListener"])),
  timeoutMs: optional(isDuration),
});

/** `dir` is required unless `memory` is set, so that omitting it cannot silently disable persistence. */
const startOptions: Check = (value, at) => {
  startFields(value, at);
  const given = value as Readonly<Record<string, unknown>>; // checked above
  const { dir, blobDirs, memory, from, cluster, listen, jobSlots = 0 } = given;
  if (jobSlots !== 0 && (memory === true || listen === false))
    throw new OptionError("jobSlots", "a node that runs jobs needs dir and a public port");
  if (from !== undefined && (memory !== true || dir !== undefined))
    throw new OptionError("from", "an image opens only in memory: use from with memory: true, and without dir");
  if (memory !== true) return isPath(dir, "dir");
  if (dir !== undefined) {
    throw new OptionError("dir", "dir and memory exclude each other: a node in memory has no data directory");
  }
  if (blobDirs !== undefined) throw new OptionError("blobDirs", "a node in memory cannot have blobDirs");
  // The node would forget its votes on restart, so the cluster could lose writes.
  if (cluster !== undefined) throw new OptionError("cluster", "a node in memory cannot be a member of a cluster");
};

/** Fails with CONFIG_INVALID, naming the field, before anything is opened. */
export function checkStartOptions(options: unknown): void {
  checkOptions(options, "start the node", startOptions);
}

const replicateFields: Readonly<Record<string, Check>> = {
  id: isId,
  dir: isPath,
  peers: isMemberList({ id: isId, address: isAddress, acceptor: optional(isBoolean) }),
  listen: optional(isAddress),
  machine: (value, at) => {
    hasMethods(["apply", "query", "snapshot", "restore"])(value, at);
    const results: unknown = typeof value === "object" && value !== null ? Reflect.get(value, "results") : undefined;
    hasMethods(["encode", "decode"])(results, `${at}.results`);
  },
  cluster: optional(isName),
  certsDir: optional(isPath),
  ...tuningFields,
  observer: optional(hasMethods(["observe"])),
};

/** Fails as `checkStartOptions` does. `quorums`, `acceptorOnly` and `acceptor` are allowed with Paxos only. */
export function checkReplicateOptions(options: unknown, engine: "raft" | "paxos"): void {
  const own =
    engine === "paxos"
      ? { quorums: optional(isQuorums), acceptorOnly: optional(isBoolean), acceptor: optional(isBoolean) }
      : {};
  const fields = hasFields({ ...replicateFields, ...own });
  checkOptions(options, "start the node", (value, at) => {
    fields(value, at);
    requirePresent(value, "peers", "peers");
    const { peers, listen } = value as Readonly<Record<string, unknown>>; // checked above
    if (peers !== undefined || listen !== undefined) return;
    const next = "set it to the address that is passed to addMember() or addLearner()";
    throw new OptionError("listen", `listen is required if peers is undefined; ${next}`);
  });
}
