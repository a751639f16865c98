/**
 * Self-repair and the replication report on one node.
 * Owns    wiring the components, surveying the cluster, and responding to the surveys of other nodes.
 * Leaves  each component to its own file.
 * Source  design/consensus.md#placement-and-repair.
 */
import { AlthingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { Scope } from "../../base/scope.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { GroupHandle } from "../../group/handle.ts";
import { sleep } from "../../ports/clock.ts";
import type { NodeFiles } from "../files/node-files.ts";
import type { NodeRuntime } from "../node-runtime.ts";
import { NodeLiveness } from "../placement/node-liveness.ts";
import { inconsistentTablets, type TabletScrub } from "../scrub/tablet-scrub.ts";
import type { Keyspace } from "../tablets/keyspace.ts";
import { type NodeReport, reportReplicas, surveyCall } from "./node-report.ts";
import { reasonsNotToStop } from "./ok-to-stop.ts";
import { PlacementController } from "./placement-controller.ts";
import { type ReplicationReport, replicationReport } from "./replication-report.ts";
import { combineReports, holdsData, type Survey } from "./survey.ts";

export interface ReplicationOptions {
  readonly runtime: NodeRuntime;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly meta: Pick<
    GroupHandle<unknown, never, unknown>,
    "members" | "isReadyLeader" | "status" | "onChange" | "abstains"
  >;
  readonly keyspace: Keyspace;
  readonly files: NodeFiles;
  readonly scrub: Pick<TabletScrub, "known">;
}

/** A node that has not responded by then counts as down in this survey. */
const SURVEY_MS = 2_000;
/** Callers without credentials start at most one survey in this time, so that they cannot load the cluster. */
const PROBE_MS = 1_000;
/** A survey uses only its condition (survey/real-copies). Measuring the rest could wait for the stalled disk. */
const STALLED_REPORT: NodeReport = {
  condition: "stalled",
  ...{ freeBytes: 0, dataBytes: 0, reserveBytes: 0, blobBytes: 0, garbageBytes: 0, intact: [], led: [] },
  blobs: { auditedVersion: 0, damaged: 0, lost: 0, slots: new Map() },
  disks: [],
};

export class Replication {
  /** For metrics. */
  readonly controller: Pick<PlacementController, "report" | "moves">;
  readonly #options: ReplicationOptions;
  readonly #scope = new Scope();
  #nextProbe: Promise<readonly string[]> | undefined;
  #probeDueMs = Number.NEGATIVE_INFINITY;
  #isStopping = false;

  constructor(options: ReplicationOptions) {
    this.#options = options;
    const { runtime, directory, settings, meta, keyspace } = options;
    const { splitBytes, busyWorkPerSecond } = keyspace.controllerLimits;
    const isActive = (): boolean => meta.isReadyLeader && keyspace.map.isBootstrapped;
    const shared = { ports: runtime.ports, directory, settings, isActive };
    const liveness = this.#scope.own(
      new NodeLiveness({ ...shared, meta, surveyed: () => this.controller.report?.nodes ?? [] }),
    );
    const controller = this.#scope.own(
      new PlacementController({
        ...shared,
        map: () => keyspace.maps,
        members: () => meta.members,
        survey: (signal) => this.#survey(signal),
        limits: { tabletBaseBytes: splitBytes / 16, incomingBytesMax: 2 * splitBytes, busyWork: busyWorkPerSecond },
      }),
    );
    this.controller = controller;
    const wake = (): void => {
      liveness.wake();
      controller.wake();
    };
    this.#scope.defer(directory.onChange(wake));
    this.#scope.defer(meta.onChange(wake));
    surveyCall.handle(keyspace.calls, () => this.#ownReport());
  }

  /** Asks all nodes, and takes at most two seconds. It needs no leader, and describes what this node can reach. */
  async report(): Promise<ReplicationReport> {
    return replicationReport(await this.#survey(), this.#options.settings.get("replication.dead_node_timeout"));
  }

  /**
   * The reasons why these nodes should not be stopped together now; none: they may be. The verdict reserves nothing.
   * Fails with NOT_FOUND, or as `Directory.refresh`.
   */
  async reasonsNotToStop(nodes: readonly NodeId[]): Promise<readonly string[]> {
    const { directory, meta, runtime } = this.#options;
    await directory.refresh(); // an old map may lack tablets that the nodes have
    const unknown = nodes.find((node) => !meta.members.some(({ id }) => id === node));
    if (unknown !== undefined)
      throw new AlthingError("NOT_FOUND", `Cannot check node ${unknown}: the cluster has no such node`);
    const survey = await this.#survey();
    const isConnected = (node: NodeId): boolean => node === runtime.nodeId || runtime.peers.isConnected(node);
    return reasonsNotToStop(survey, { configuration: meta.status().configuration, isConnected }, nodes);
  }

  /**
   * As `reasonsNotToStop` for this node, for callers without credentials. An operating error is a reason too. Callers
   * share the next survey and never get an earlier verdict, because they may just have stopped another node.
   */
  probe(): Promise<readonly string[]> {
    const { ports, nodeId } = this.#options.runtime;
    this.#nextProbe ??= sleep(ports.clock, Math.max(0, this.#probeDueMs - ports.clock.monotonicMs()))
      .then(() => {
        this.#nextProbe = undefined;
        this.#probeDueMs = ports.clock.monotonicMs() + PROBE_MS;
        return this.reasonsNotToStop([nodeId]);
      })
      .catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error;
        return [error.message];
      });
    return this.#nextProbe;
  }

  /** From now on other nodes do not rely on this one when they check whether they may stop. */
  beginShutdown(): void {
    this.#isStopping = true;
  }

  async close(): Promise<void> {
    await this.#scope.close();
  }

  async #survey(signal?: AbortSignal): Promise<Survey> {
    const { directory, settings, meta, keyspace, files, scrub } = this.#options;
    const { members } = meta;
    const before = keyspace.maps;
    const reports = new Map<NodeId, NodeReport>();
    const options = { timeoutMs: SURVEY_MS, ...(signal === undefined ? {} : { signal }) };
    const asked = members.filter(holdsData).map(({ id }) => id);
    for (const { node, response, error } of await surveyCall.each(keyspace.calls, asked, undefined, options)) {
      if (error?.code === "ABORTED") throw error;
      if (response !== undefined) reports.set(node, response);
    }
    // A tablet that was created or merged away meanwhile may be in no report.
    const descriptors = before.descriptors.filter(({ tablet }) => keyspace.maps.descriptorOf(tablet) !== undefined);
    const factor = settings.get("replication.factor");
    const inconsistent = inconsistentTablets(scrub.known);
    return combineReports({
      factor,
      directory,
      members,
      descriptors,
      placement: files.placement,
      reports,
      inconsistent,
    });
  }

  get #condition(): NodeReport["condition"] {
    const { runtime, meta, keyspace } = this.#options;
    if (runtime.wal.oldestOpenMs() > Math.max(SURVEY_MS, runtime.config.timings.diskStallMs)) return "stalled";
    // space-guard/full-counts-as-down
    if (!runtime.wal.hasSpace && [...keyspace.replicas].some(({ group }) => group.isPaused)) return "stalled";
    if (this.#isStopping) return "stopping";
    return meta.status().damaged || meta.abstains === true ? "no-vote" : "ok";
  }

  async #ownReport(): Promise<NodeReport> {
    if (this.#condition === "stalled") return STALLED_REPORT;
    const { runtime, keyspace, files } = this.#options;
    const [diskBytes, blobs, { bytes, garbageBytes }] = await Promise.all([
      runtime.ports.disk.freeBytes(),
      files.slotCopies(),
      files.state(),
    ]);
    const { intact, led } = reportReplicas(keyspace.services, runtime.identity.incarnation);
    const { disks } = files.local;
    const { relayed } = runtime.peers;
    return {
      freeBytes: Math.min(Math.floor(diskBytes + keyspace.reusableBytes), Number.MAX_SAFE_INTEGER),
      dataBytes: keyspace.rowBytes + (disks[0]?.blobBytes ?? bytes),
      reserveBytes: runtime.config.limits.diskReserveBytes,
      ...{ condition: this.#condition, blobBytes: bytes, garbageBytes },
      ...{ intact, led, blobs, disks },
      ...(relayed.length > 0 && { relayed }),
    };
  }
}
