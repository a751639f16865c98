/**
 * Frames between nodes. A cluster of three runs a workload, and the frames of its third node are recorded. Then that
 * node stops, and the fuzzer sends mutations of them in its name.
 *
 * Nodes trust each other: a well-formed frame that lies may violate an invariant of consensus. See `mayStop` in
 * `../targets.ts`. The recorded frames depend on the real clock, so a seed does not fix the inputs of `peers`.
 */
import { setImmediate as nextIteration, setTimeout as sleep } from "node:timers/promises";
import { BytesError } from "../../../src/base/bytes.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import type { Prng } from "../../../src/base/prng.ts";
import { defaultLimits, defaultTimings } from "../../../src/config/limits.ts";
import { nodeDefaults } from "../../../src/config/node-config.ts";
import { decodePeerFrame, isConnectionFrame } from "../../../src/group/peers/frames.ts";
import { decodeRemoved } from "../../../src/group/peers/removed-nodes.ts";
import type { Connection, Network, NodeIdentity } from "../../../src/ports/network.ts";
import type { SecuredNode } from "../../../src/server/testing/secured-node.ts";
import { openNode } from "../lib/fuzzed-node.ts";
import { mutateBytes } from "../lib/mutate.ts";
import { PgClient } from "../lib/pg-client.ts";
import type { Episode, Probe, Target } from "../lib/target.ts";

class Pipe implements Connection {
  readonly certified: NodeIdentity | undefined;
  readonly bufferedBytes = 0;
  receivedBytes = 0;
  onFrame: (frame: Uint8Array) => void = () => undefined;
  onClose: (reason: string) => void = () => undefined;
  isClosed = false;
  other: Pipe | undefined;
  /** Gets a copy of every frame that is sent. */
  record: Uint8Array[] | undefined;

  constructor(certified: NodeIdentity | undefined) {
    this.certified = certified;
  }

  send(frame: Uint8Array): void {
    const { other } = this;
    const copy = new Uint8Array(frame);
    this.record?.push(new Uint8Array(frame));
    setImmediate(() => {
      if (other === undefined || other.isClosed) return;
      other.receivedBytes += copy.length;
      other.onFrame(copy);
    });
  }

  limitFrames(): void {}

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    setImmediate(() => {
      this.onClose("closed");
      this.other?.close();
    });
  }
}

const FUZZED = 3;

/** Connections in memory, authenticated as TLS would. */
class PipeNetwork implements Network {
  /** The frames of each connection of the node that the fuzzer replaces. `to`: the address that it has dialled. */
  readonly recorded: { readonly to: string | undefined; readonly frames: Uint8Array[] }[] = [];
  readonly #listeners = new Map<string, { accept: (connection: Connection) => void; as: NodeIdentity | undefined }>();

  listen: Network["listen"] = (address, accept, { as } = {}) => {
    this.#listeners.set(address, { accept, as });
    return Promise.resolve({ address, close: () => Promise.resolve(void this.#listeners.delete(address)) });
  };

  dial: Network["dial"] = (address, { as } = {}) => {
    const pipe = this.connect(address, as);
    if (pipe === undefined) return Promise.reject(new AlthingError("UNREACHABLE", `Cannot connect to ${address}`));
    const own = as?.nodeId === FUZZED ? pipe : pipe.certified?.nodeId === FUZZED ? pipe.other : undefined;
    if (own !== undefined) this.recorded.push({ to: own === pipe ? address : undefined, frames: (own.record = []) });
    return Promise.resolve(pipe);
  };

  connect(address: string, as: NodeIdentity | undefined): Pipe | undefined {
    const listener = this.#listeners.get(address);
    if (listener === undefined) return undefined;
    const [near, far] = [new Pipe(listener.as), new Pipe(as)];
    [near.other, far.other] = [far, near];
    listener.accept(far);
    return near;
  }
}

const members = [1, 2, FUZZED].map((id) => ({ id, name: `node-${id}`, address: `127.0.0.1:${id}`, clientUrls: [] }));

async function runWorkload(node: SecuredNode): Promise<void> {
  const sql = new PgClient(node);
  await sql.require("create table t (n int primary key, s text); insert into t values (1, 'é'), (2, null)");
  await sql.require("begin; select * from t for update; delete from t where n = 2; commit; select count(*) from t");
  await node.administer("/v3/lease/grant", { ID: 1, TTL: 3_600 });
  await node.administer("/v3/kv/put", { key: btoa("a"), lease: 1 });
  await node.administer("/v3/kv/range", { key: btoa("a") });
  await node.administer("files/create-bucket", { bucket: "aaa" });
  for (const size of [20_000, 1_500_000]) {
    await node.fetch(node.root, `files/aaa/${size}`, { method: "PUT", body: "x".repeat(size) });
    await (await node.fetch(node.root, `files/aaa/${size}`)).arrayBuffer();
  }
  await sql.require("select count(*) from pg_stat_activity");
  sql.close();
}

function kindOfFrame(bytes: Uint8Array): string {
  const frame = bytes[0] === 0 || isConnectionFrame(bytes) ? undefined : decodePeerFrame(bytes)?.frame;
  if (frame === undefined) return `connection ${bytes[0]}`;
  if (frame.type === "call") return `call ${Buffer.from(frame.request).toString("hex", 0, 3)}`;
  return frame.type === "consensus" ? `consensus ${frame.frame[0]}` : frame.type;
}

/** A mutation may have changed the kind, on which `mayStop` depends. */
function labelOfMember(bytes: Uint8Array): string {
  try {
    return `member: ${kindOfFrame(bytes)}`;
  } catch (error) {
    if (error instanceof BytesError) return "member: malformed";
    throw error;
  }
}

/** A node believes a member's list of removed nodes (peers/removed-list-spreads). The cluster would lose its quorum. */
function removesRunningNode(bytes: Uint8Array): boolean {
  try {
    return [...decodeRemoved(bytes).keys()].some((id) => id < FUZZED);
  } catch (error) {
    if (error instanceof BytesError) return false;
    throw error;
  }
}

export const peers: Target = (probe) => fuzzedCluster(probe, 0.1);

/** Only connections without a member's certificate, which must be harmless whichever frames were recorded. */
export const strangers: Target = (probe) => fuzzedCluster(probe, 1);

async function fuzzedCluster(probe: Probe, strangerShare: number): Promise<Episode> {
  const network = new PipeNetwork();
  const dev = { around: () => network, states: {}, request: () => undefined };
  const nodes = await Promise.all(
    members.map(({ address: peerListen, ...member }) => {
      const node = {
        ...nodeDefaults,
        ...member,
        peerListen,
        initialMembers: members,
        limits: defaultLimits,
        timings: defaultTimings,
      };
      return openNode(probe, { node, dev });
    }),
  );
  const [first, second, fuzzed] = nodes as [SecuredNode, SecuredNode, SecuredNode]; // one for each member
  await checkPeers([fuzzed, first, second]);
  await runWorkload(fuzzed);
  await fuzzed.close();
  const handshakes = new Map(
    network.recorded.flatMap(({ to, frames }) =>
      to === undefined || !frames.some((frame) => kindOfFrame(frame).startsWith("consensus"))
        ? []
        : [[to, frames.slice(0, 2)]],
    ),
  );
  const byKind = [
    ...Map.groupBy(
      network.recorded.flatMap(({ frames }) => frames.filter(({ length }) => length < 70_000)),
      kindOfFrame,
    ),
  ];
  const identity = { cluster: nodeDefaults.cluster, nodeId: FUZZED };
  const pipes = new Map<string, Pipe | undefined>();
  const send = async (pipe: Pipe | undefined, frame: Uint8Array): Promise<void> => {
    pipe?.send(frame);
    await nextIteration();
    await nextIteration();
  };
  const mutate = (random: Prng, frame: Uint8Array, label: (bytes: Uint8Array) => string): Buffer => {
    const bytes = Buffer.concat([mutateBytes(random, frame.subarray(0, 300)), frame.subarray(300)]);
    probe.sending(Buffer.concat([Buffer.from(`${label(bytes)} `), bytes]));
    return bytes;
  };
  return {
    run: async (random) => {
      const [address, handshake] = random.pick([...handshakes]);
      const [kind, frames] = random.pick(byKind);
      if (random.chance(strangerShare)) {
        const stranger = network.connect(address, random.pick([undefined, { ...identity, nodeId: 9 }]));
        await send(
          stranger,
          mutate(random, random.pick(random.chance(0.7) ? handshake : frames), () => "stranger:"),
        );
        stranger?.close();
        return { isAccepted: false, name: "without a certificate" };
      }
      if (pipes.get(address)?.isClosed !== false) {
        pipes.set(address, network.connect(address, identity));
        for (const frame of handshake) await send(pipes.get(address), frame);
      }
      const pipe = pipes.get(address);
      const bytes = mutate(random, random.pick(frames), labelOfMember);
      if (removesRunningNode(bytes)) return { isAccepted: false, name: "a forged removal, not sent" };
      await send(pipe, bytes);
      const isAccepted = pipe?.other?.isClosed === false;
      if (!isAccepted) pipe?.close();
      return { isAccepted, name: `${kind} ${isAccepted ? "taken" : "closed"}` };
    },
    check: () => checkPeers([first, second]),
    close: async () => {
      await Promise.all([first, second].map((node) => node.close()));
    },
  };
}

/** Less than the engine's limit, which ends the thread without a description of the nodes. */
const STALL_MS = 35_000;

/** Writes a key through the first node. A frame may rightly have caused an election. */
async function checkPeers(nodes: readonly [SecuredNode, ...SecuredNode[]]): Promise<void> {
  const [node] = nodes;
  const signal = AbortSignal.timeout(STALL_MS);
  const request = { method: "POST", body: JSON.stringify({ key: btoa("alive") }), signal };
  let last = "none";
  try {
    for (;;) {
      const response = await node.fetch(node.root, "/v3/kv/put", request);
      last = await response.text();
      if (response.ok) return;
      await sleep(50);
    }
  } catch (error) {
    if (!signal.aborted) throw error;
    const states = nodes.map(({ server }) => ({ ...server.node.group.status(), configuration: undefined }));
    throw new Error(`No write succeeds. Last response: ${last}. Nodes: ${JSON.stringify(states)}`, { cause: error });
  }
}
