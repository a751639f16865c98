/** The state of the whole cluster: replication, scrubs, master keys, settings and upgrades. */

import * as v from "valibot";
import { MONITOR, OPERATE } from "../access/access-rule.ts";
import { nodeId } from "../base/ids.ts";
import type { SettingInfo } from "../coordination/replicated-settings.ts";
import type { EncryptionStatus } from "../node/master-key-rotation.ts";
import type { ReplicationReport } from "../node/replication/replication-report.ts";
import type { ScrubStatus } from "../node/scrub/tablet-scrub.ts";
import { fields, flag, list, matching, nullable, number, record, text, typed } from "./fields.ts";
import { route } from "./route.ts";

const counts = { total: number, underReplicated: number, unavailable: number };
const ids = list(number);
const disk = record({
  ...{ path: text, state: text, reason: text, sharesWith: text },
  ...{ blobs: number, blobBytes: number, garbageBytes: number, freeBytes: number },
});
const replication = typed<ReplicationReport>({
  ...{ factor: number, copiesWanted: number, deadNodeTimeoutMs: number, inconsistent: ids },
  ...{ tablets: record({ ...counts, moving: number }), blobs: record(counts) },
  nodes: list(
    record({
      ...{ node: number, name: text, zone: text, drained: flag, state: text, downMs: number, disks: list(disk) },
      ...{ replicas: number, leaders: number, load: number, dataBytes: nullable(number), freeBytes: nullable(number) },
      ...{ isNearlyFull: flag, isStalled: flag },
    }),
  ),
  problems: list(record({ tablet: number, state: text, replicas: ids, copies: ids, pinned: flag })),
});

const NODE_LIST = "must be node ids, separated by commas";
const nodeList = v.pipe(
  matching(/^[1-9]\d{0,8}(?:,[1-9]\d{0,8})*$/, NODE_LIST),
  v.transform((given) => [...new Set(given.split(",").map(Number))].map(nodeId)),
);

const pass = { startedAtMs: number, tablets: number, incomplete: number, rebuilt: number, inconsistent: ids };
const scrub = typed<ScrubStatus>({
  running: nullable(record(pass)),
  last: nullable(record({ ...pass, finishedAtMs: number })),
});

const encryption = typed<EncryptionStatus>({
  ...{ masterKey: nullable(text), rotatedMs: nullable(number), dataKeys: number },
  nodes: list(record({ node: number, keys: list(text), error: nullable(text) })),
});

const setting = typed<SettingInfo>({ name: text, value: text, default: text, description: text });
const build = record({ version: text, commit: text, clusterVersions: record({ min: number, max: number }) });

export const clusterRoutes = {
  /**
   * The [replication report](../guide/members.md#checking-replication), with up to 100 `problems`. A node is `live`,
   * `down` or `dead`, and lists `disks` if it has [several](../guide/disks.md#several-disks). `inconsistent` has the
   * tablets that the scrub could not repair.
   */
  replication: route("GET replication", MONITOR, "report on replication", { response: replication }),
  /** Whether the comma-separated `nodes` [can be stopped](../guide/members.md#stop-or-restart-a-node) together. */
  okToStop: route("GET ok-to-stop", MONITOR, "check the nodes", {
    request: fields({ nodes: nodeList }),
    response: record({ nodes: ids, ok: flag, reasons: list(text) }),
  }),
  /** The passes of the [scrub](../guide/disks.md#scrub), or `null`. */
  scrub: route("GET scrub", MONITOR, "show the scrub", { response: scrub }),
  /** Starts a pass unless one is running. */
  startScrub: route("POST scrub/run", OPERATE, "start a scrub", { effect: "idempotent", response: scrub }),
  /** The ids of the [master keys](../guide/encryption.md). */
  encryption: route("GET encryption", MONITOR, "show the encryption keys", { response: encryption }),
  /** Makes this node's newest key the master key. Without `force`, every node must have it. */
  rotateMasterKey: route("POST encryption/rotate", OPERATE, "rotate the master key", {
    effect: "idempotent",
    request: fields({ force: v.optional(flag, false) }),
    response: encryption,
  }),
  /** The [cluster settings](settings.md). Values are strings. */
  settings: route("GET settings", MONITOR, "list the settings", { response: record({ settings: list(setting) }) }),
  setting: route("GET settings/{setting}", MONITOR, "read the setting", { response: setting }),
  setSetting: route("POST settings/{setting}/set", OPERATE, "change the setting", {
    effect: "idempotent",
    request: fields({ value: text }),
    response: setting,
  }),
  resetSetting: route("POST settings/{setting}/reset", OPERATE, "reset the setting", {
    effect: "idempotent",
    response: setting,
  }),
  /** The [cluster version](../guide/upgrades.md). `build` is `null` if the member does not respond. */
  upgrade: route("GET upgrade", MONITOR, "show the upgrade status", {
    response: record({
      ...{ active: number, pending: nullable(number), target: number, blockers: list(text) },
      members: list(record({ node: number, name: text, build: nullable(build) })),
    }),
  }),
  /** Activates the newest cluster version. */
  finalize: route("POST upgrade/finalize", OPERATE, "finalize the upgrade", {
    effect: "idempotent",
    response: record({ from: number, to: number }),
  }),
};
