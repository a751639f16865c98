/** Checks the options of `start()` and `replicate()`, field by field. Unknown fields are refused. */
import { defaultLimits, defaultTimings } from "./limits.ts";
import { consensusEngines } from "./node-config.ts";
import {
  type Check,
  checkOptions,
  hasFields,
  hasMethods,
  isAddress,
  isDomain,
  isFlag,
  isIntegerFrom,
  isListOf,
  isNetwork,
  isOneOf,
  isPath,
  isText,
  OptionError,
  optional,
  someNumbersOf,
} from "./option-checks.ts";

const isId = isIntegerFrom(1);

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
  hasFields({ type: isText, ...quorumFields[String(type)] })(value, at);
};

/**
 * The members of a cluster, or `undefined`: then the node waits to be added. The field must be present, so that a
 * forgotten one does not mean the same.
 */
function isMembersOrWaits(fields: Readonly<Record<string, Check>>): Check {
  return optional(isListOf(hasFields(fields)));
}

function demandSaid(owner: unknown, key: string, at: string): void {
  if (typeof owner !== "object" || owner === null || Object.hasOwn(owner, key)) return;
  throw new OptionError(at, `${at} is missing; the value undefined means: wait until a member adds this node`);
}

const clusterFields = hasFields({
  id: isId,
  peerListen: isAddress,
  members: isMembersOrWaits({ id: isId, name: isText, address: isAddress, clientUrls: isListOf(isText) }),
  name: optional(isText),
});

const startFields = hasFields({
  dir: optional(isPath),
  memory: optional(isFlag),
  listen: optional((value, at) => (value === false ? undefined : isAddress(value, at))),
  cluster: optional((value, at) => {
    clusterFields(value, at);
    demandSaid(value, "members", `${at}.members`);
  }),
  consensus: optional(isOneOf(consensusEngines)),
  quorums: optional((value, at) => (typeof value === "string" ? isText(value, at) : isQuorums(value, at))),
  insecure: optional(isFlag),
  domains: optional(isListOf(isDomain)),
  trustedProxies: optional(isListOf(isNetwork)),
  limits: optional(someNumbersOf(defaultLimits)),
  timings: optional(someNumbersOf(defaultTimings)),
  autoCompaction: optional(hasFields({ mode: isOneOf(["off", "revision", "periodic"]), keep: isIntegerFrom(0) })),
  observer: optional(hasMethods(["observe"])),
  thread: optional(isFlag),
});

/** A forgotten folder must not mean that nothing is kept. */
const startOptions: Check = (value, at) => {
  startFields(value, at);
  const { dir, memory, cluster } = value as Readonly<Record<string, unknown>>; // just seen to be an object
  if (memory !== true) return isPath(dir, "dir");
  if (dir !== undefined) {
    throw new OptionError("dir", "dir and memory exclude each other: a node in memory has no folder");
  }
  // It would forget its votes, and a cluster that counts on them could lose writes.
  if (cluster !== undefined) throw new OptionError("cluster", "a node in memory is alone, so it has no cluster");
};

/** Fails with CONFIG_INVALID, naming the field, before anything is opened. */
export function checkStartOptions(options: unknown): void {
  checkOptions(options, "start the node", startOptions);
}

const replicateFields: Readonly<Record<string, Check>> = {
  id: isId,
  dir: isPath,
  peers: isMembersOrWaits({ id: isId, address: isAddress, acceptor: optional(isFlag) }),
  listen: optional(isAddress),
  machine: (value, at) => {
    hasMethods(["apply", "query", "snapshot", "restore"])(value, at);
    const results: unknown = typeof value === "object" && value !== null ? Reflect.get(value, "results") : undefined;
    hasMethods(["encode", "decode"])(results, `${at}.results`);
  },
  cluster: optional(isText),
  limits: optional(someNumbersOf(defaultLimits)),
  timings: optional(someNumbersOf(defaultTimings)),
  observer: optional(hasMethods(["observe"])),
};

/**
 * Checks the options of `replicate()`. `quorums`, `acceptorOnly` and `acceptor` are allowed with Paxos only. Fails as
 * `checkStartOptions` does.
 */
export function checkReplicateOptions(options: unknown, engine: "raft" | "paxos"): void {
  const own =
    engine === "paxos"
      ? { quorums: optional(isQuorums), acceptorOnly: optional(isFlag), acceptor: optional(isFlag) }
      : {};
  const fields = hasFields({ ...replicateFields, ...own });
  checkOptions(options, "start the node", (value, at) => {
    fields(value, at);
    demandSaid(value, "peers", "peers");
  });
}
