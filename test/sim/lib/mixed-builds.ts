/**
 * A simulated cluster whose nodes run one of two builds. The *old* build does not support the newest cluster version.
 *
 * A feature of that version exists only here: the new build writes the directory entry `NEW_FORMAT` once the gate is
 * open. The old build would misread it, so each of its nodes that receives the entry is listed in `misreaders`.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { utf8 } from "../../../src/base/bytes.ts";
import { Deferred } from "../../../src/base/deferred.ts";
import { AlthingError, hasCode } from "../../../src/base/errors.ts";
import { supportedVersions } from "../../../src/config/cluster-version.ts";
import type { ConsensusEngine, NodeConfig } from "../../../src/config/node-config.ts";
import { AlthingNode } from "../../../src/node/node.ts";
import { sleep } from "../../../src/ports/clock.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { simTimeZones } from "../../../src/sim/sim-time-zones.ts";
import { runSimulation } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import type { SqlServer } from "../../../src/sql/contract/sql-session.ts";
import { LocalSqlServer } from "../../../src/sql/session/sql-server.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import { configOf } from "./keyspace-scenario.ts";

export const OLD_VERSION: number = supportedVersions.max - 1;
const NEW_FORMAT = "test/new-format";

export type BuildName = "old" | "new";

export interface MixedNode {
  readonly build: BuildName;
  readonly node: AlthingNode;
  readonly ports: Ports;
  readonly sql: SqlServer;
  readonly stopped: Promise<unknown>;
  /** Kills the process. The simulator starts it again. */
  kill(): void;
  /** Every later sync fails. The process continues to run after the node's failure, so that it can be closed. */
  failSyncs(): void;
  close(): Promise<void>;
}

export interface MixedOptions {
  readonly seed?: number;
  readonly consensus?: ConsensusEngine;
  /** The first build of each node. */
  readonly builds: readonly BuildName[];
  /** The nodes above this number wait to be added. Default: all are founders. */
  readonly founders?: number;
  /** With Paxos. */
  readonly acceptor?: number;
  /** The newest version of the old build. Default: `OLD_VERSION`. */
  readonly oldVersion?: number;
  /** The fault of a new build that uses a feature without asking. */
  readonly ignoresGates?: boolean;
}

export class MixedCluster {
  /** The reasons for which nodes have rejected to start or to continue, with the node's number. */
  readonly refusals: string[] = [];
  readonly misreaders: Set<number> = new Set();
  readonly #options: MixedOptions;
  readonly #builds: BuildName[];
  readonly #starts = new Map<number, number>();
  #wasActivated = false;
  #hasFailedSyncs = false;
  #client: SimClient<MixedNode> | undefined;

  private constructor(options: MixedOptions) {
    this.#options = options;
    this.#builds = [...options.builds];
  }

  static async run(options: MixedOptions, tell: (cluster: MixedCluster) => Promise<void>): Promise<void> {
    const cluster = new MixedCluster(options);
    let isTold = false;
    const refused = (error: AlthingError, node: number): boolean =>
      hasCode(error, "DATA_NEWER") && cluster.refusals.push(`${node}: ${error.message}`) > 0;
    await runSimulation<MixedNode>({
      seed: options.seed ?? 1,
      nodes: options.builds.length,
      durationMs: 100,
      healWithinMs: 120_000,
      clients: 1,
      faults: "none",
      host: nodeSimHost,
      kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
      factory: { start: (ports, number) => cluster.#start(ports, number) },
      isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
      startMayFail: refused,
      tolerates: (event, node) =>
        (event["code"] === "DISK_FAILED" && cluster.#hasFailedSyncs) ||
        (event["code"] === "DATA_NEWER" && cluster.refusals.push(`${node}: ${String(event["why"])}`) > 0),
      client: async (client) => {
        cluster.#client = client;
        await tell(cluster);
        isTold = true;
      },
    });
    assert(isTold, "the story has ended");
  }

  get client(): SimClient<MixedNode> {
    assert(this.#client !== undefined, "the story has begun");
    return this.#client;
  }

  /** Waits until the node runs, and rethrows the error of `work`. */
  async at<T>(node: number, work: (at: MixedNode) => Promise<T> | T): Promise<T> {
    for (;;) {
      const call = await this.client.call(node, async (at) => await work(at), { timeoutMs: 30_000 });
      if (call.type === "response") return call.value;
      if (call.type === "error") throw call.error;
      assert(call.type === "rejected", "the node responds", call);
      await this.client.sleep(50);
    }
  }

  async until(what: string, isTrue: () => Promise<boolean> | boolean): Promise<void> {
    for (const startMs = this.client.nowMs; !(await isTrue()); await this.client.sleep(50))
      assert(this.client.nowMs - startMs < 70_000, what, { refusals: this.refusals });
  }

  /** Uses the feature of the test on a node with the new build. False: its gate is closed. */
  writeNewFormat(at: number): Promise<boolean> {
    return this.at(at, async ({ node: { version, coordination } }) => {
      if (version.active < supportedVersions.max && this.#options.ignoresGates !== true) return false;
      return await coordination.directory.update({ expect: [], changes: [{ name: NEW_FORMAT, bytes: utf8("new") }] });
    });
  }

  /** Kills the node, if it runs. It starts again with `build`. */
  async install(node: number, build: BuildName): Promise<void> {
    this.#builds[node - 1] = build;
    await this.client.call(node, async (at) => at.kill());
  }

  /** Like `install`, and waits until the node is ready. */
  async restart(node: number, build: BuildName): Promise<void> {
    const before = this.#starts.get(node);
    await this.install(node, build);
    await this.until("the node starts", () => this.#starts.get(node) !== before);
    await this.until("the node is ready", () => this.at(node, (at) => at.node.group.leader !== undefined));
  }

  async #start(ports: Ports, number: number): Promise<MixedNode> {
    const build = this.#builds[number - 1] ?? "new";
    const wasActivated = this.#wasActivated;
    let failsSyncs = false;
    failSyncsIf(ports.disk, () => failsSyncs);
    const node = await AlthingNode.open(ports, memoryEngineOpener(ports), this.#configOf(number, build));
    const isFounder = number <= (this.#options.founders ?? number);
    assert(
      !(wasActivated && isFounder && build === "old"),
      "cluster-version/floors-first: no member starts on the old build after a finalization",
    );
    this.#starts.set(number, (this.#starts.get(number) ?? 0) + 1);
    node.coordination.directory.onChange(() => {
      if (node.version.active === supportedVersions.max) this.#wasActivated = true;
      if (build === "old" && node.coordination.directory.get(NEW_FORMAT) !== undefined) this.misreaders.add(number);
    });
    let sql: SqlServer | undefined;
    const openSql = (): SqlServer => {
      assert(node.keyspace !== undefined, "the node stores data");
      return new LocalSqlServer({
        ...ports,
        transactions: node.keyspace.service,
        features: node.version,
        timeZones: simTimeZones,
        node: number,
        firstDatabase: { name: "althing", owner: "althing" },
        backfillBatchRows: 10,
        pause: () => sleep(ports.clock, 20), // a schema change takes long enough for some writes
      });
    };
    const killed = new Deferred<void>();
    return {
      build,
      node,
      ports,
      get sql() {
        sql ??= openSql();
        return sql;
      },
      stopped: Promise.race([node.failed.then((why) => (failsSyncs ? killed.promise : why)), killed.promise]),
      failSyncs: () => {
        failsSyncs = true;
        this.#hasFailedSyncs = true;
      },
      kill: () => killed.resolve(),
      close: async () => {
        await sql?.close();
        await node.close();
      },
    };
  }

  #configOf(number: number, build: BuildName): NodeConfig {
    const { consensus = "raft", founders = this.#builds.length, acceptor, oldVersion = OLD_VERSION } = this.#options;
    const config = configOf(number, founders, { consensus });
    const members = config.initialMembers?.map((one) => ({ ...one, acceptor: one.id === acceptor }));
    return {
      ...config,
      initialMembers: number <= founders ? members : undefined,
      acceptor: number === acceptor,
      ...(build === "old" ? { clusterVersionMax: oldVersion } : {}),
    };
  }
}

function failSyncsIf(disk: Ports["disk"], isBroken: () => boolean): void {
  const open = disk.open.bind(disk);
  disk.open = async (path, options) => {
    const file = await open(path, options);
    if (file === undefined) return undefined;
    const sync = file.sync.bind(file);
    file.sync = () => (isBroken() ? Promise.reject(new AlthingError("DISK_FAILED", `Cannot sync ${path}`)) : sync());
    return file;
  };
}
