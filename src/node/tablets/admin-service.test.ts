/**
 * Requests of operators that are rejected: the error says why, and the directory does not change. The leaders of
 * tablets are functions here. `test/sim/keyspace.test.ts` tests requests that succeed, with complete nodes.
 */
import { describe, expect, test, vi } from "vitest";
import { ByteWriter, equalBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode } from "../../base/errors.ts";
import { type GroupId, groupId, type NodeId, nodeId } from "../../base/ids.ts";
import { TIMESTAMP_ZERO } from "../../base/timestamp.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { DirectoryUpdate } from "../../coordination/directory.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import {
  bootstrapUpdate,
  cancelMerge,
  completeMerge,
  completeSplit,
  declareMerge,
  declareSplit,
  FIRST_TABLET,
  placeTablet,
  TabletMap,
} from "../../keyspace/tablet-map.ts";
import { TabletMaps } from "../../keyspace/tablet-maps.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { nodeRecord } from "../placement/node-records.ts";
import { MapDirectory } from "../placement/testing/map-directory.ts";
import { AdminService } from "./admin-service.ts";
import { TabletCallClient } from "./tablet-call-client.ts";
import { BUSY_TABLETS_CALL, decodeTabletCall, leaderInfo, SERVED, summaries, tabletIds } from "./tablet-call-wire.ts";

const LEFT = FIRST_TABLET;
const RIGHT = groupId(FIRST_TABLET + 1);
const NONE = groupId(4_711);
const ACCEPTOR = nodeId(4);
const UNMET = nodeId(5);

const memberOf = (id: NodeId): Member => ({
  id,
  incarnation: id === UNMET ? 0 : 100 + id,
  role: "voter",
  promote: false,
  ...(id === ACCEPTOR ? { acceptor: true } : {}),
  name: `node-${id}`,
  address: `node-${id}:7401`,
  clientUrls: [],
});

/** Nodes 1 to 3 have two tablets, which meet at "m". Node 4 is an acceptor, and node 5 has never started. */
class Cluster {
  readonly directory = new MapDirectory();
  /** The members of each tablet's group, as its leader reports them. No entry: the tablet has no leader. */
  readonly groups = new Map<GroupId, readonly number[]>([LEFT, RIGHT].map((tablet) => [tablet, [1, 2, 3]]));
  /** What a replaced leader reports, as long as it need not prove its leadership. */
  readonly outdatedGroups = new Map<GroupId, readonly number[]>();
  /** The key that halves each tablet. */
  middle: Uint8Array = new Uint8Array();
  /** What each node says of its busy tablets. No entry: it does not respond. */
  readonly busy = new Map<number, readonly GroupId[]>();
  /** The tablets that were asked for their transactions. */
  readonly surveyed: GroupId[] = [];
  readonly clock = new ManualClock();
  readonly admin: AdminService;
  readonly members = [1, 2, 3, 4, 5].map((id) => memberOf(nodeId(id)));

  static async found(): Promise<Cluster> {
    const cluster = new Cluster();
    const { directory } = cluster;
    const bootstrap = { members: [], outgoing: [] };
    await cluster.declare(bootstrapUpdate(directory, { replicas: [1, 2, 3].map(nodeId), bootstrap }));
    await cluster.declare(declareSplit(directory, LEFT, utf8("m")));
    await cluster.declare(completeSplit(directory, LEFT));
    return cluster;
  }

  private constructor() {
    const { clock } = this;
    const calls: NodeCalls = {
      call: async (to, _service, question) =>
        equalBytes(question, BUSY_TABLETS_CALL) ? this.#busyAt(to) : this.#respond(question),
      notify: () => undefined,
      handle: () => undefined,
    };
    this.admin = new AdminService({
      directory: this.directory,
      maps: () => TabletMaps.from(this.directory),
      nodes: () => this.members,
      calls: new TabletCallClient({ calls, clock, leaderOf: () => undefined }),
      clock,
      features: { isActive: () => true },
    });
  }

  get map(): TabletMap {
    return TabletMap.from(this.directory);
  }

  async declare(update: DirectoryUpdate | undefined): Promise<void> {
    if (update === undefined || !(await this.directory.update(update))) throw new Error("an update that fits");
  }

  #busyAt(node: NodeId): Uint8Array {
    const busy = this.busy.get(node);
    if (busy === undefined) throw new AlthingError("UNREACHABLE", "Cannot ask: not connected");
    return tabletIds.encode(busy);
  }

  #respond(question: Uint8Array): Uint8Array {
    const { type, tablet } = decodeTabletCall(question);
    if (type === "transactions") {
      this.surveyed.push(tablet);
      return Uint8Array.of(SERVED, ...summaries.encode([]));
    }
    const group = (type === "info" ? this.outdatedGroups.get(tablet) : undefined) ?? this.groups.get(tablet);
    if (group === undefined) throw new AlthingError("UNREACHABLE", "Cannot ask: not connected");
    const members = group.map((id) => ({ id: nodeId(id), role: "voter" as const }));
    const loads = { sizeBytes: 0, requestsPerSecond: 0, locks: 0, waiting: 0, intents: 0 };
    const response = type === "middle" ? this.middle : leaderInfo.encode({ node: nodeId(1), members, ...loads });
    return new ByteWriter(64).u8(SERVED).raw(response).finish();
  }
}

interface Rejection {
  readonly what: string;
  readonly before?: (cluster: Cluster) => unknown;
  readonly request: (admin: AdminService) => Promise<unknown>;
  readonly waitsMs?: number;
  readonly code: ErrorCode;
  readonly message: string;
}

const split = (tablet: GroupId, at?: string): Rejection["request"] => {
  return (admin) => admin.split(tablet, at === undefined ? undefined : utf8(at));
};
const move = (tablet: GroupId, ...to: readonly number[]): Rejection["request"] => {
  return (admin) => admin.move(tablet, to.map(nodeId));
};

async function rejects({ before, request, waitsMs = 0, code, message }: Rejection, cluster: Cluster): Promise<void> {
  await before?.(cluster);
  const { version } = cluster.directory;
  const rejected = expect(request(cluster.admin)).rejects.toMatchObject({ code, message });
  await Promise.all([rejected, cluster.clock.advance(waitsMs)]);
  expect(cluster.directory.version, "nothing is declared").toBe(version);
}

describe("AdminService rejects", () => {
  const outside = `Cannot split tablet ${RIGHT}: the key must be in its range and must not be its first key`;
  const beginMerge = (c: Cluster): Promise<void> => c.declare(declareMerge(c.directory, LEFT, RIGHT));

  test.each<Rejection>([
    {
      what: "to split a tablet that is not there",
      request: split(NONE, "x"),
      code: "NOT_FOUND",
      message: "Cannot split tablet 4711: there is no such tablet",
    },
    { what: "a split below the tablet", request: split(RIGHT, "c"), code: "REQUEST_INVALID", message: outside },
    { what: "a split at its first key", request: split(RIGHT, "m"), code: "REQUEST_INVALID", message: outside },
    {
      what: "a split at its end, which is its neighbour's first key",
      request: split(LEFT, "m"),
      code: "REQUEST_INVALID",
      message: `Cannot split tablet ${LEFT}: the key must be in its range and must not be its first key`,
    },
    {
      what: "a split at a key that is longer than any",
      request: split(RIGHT, "x".repeat(3_401)),
      code: "REQUEST_INVALID",
      message: `Cannot split tablet ${RIGHT}: the key has 3401 bytes, and keyBytesMax is 3400`,
    },
    {
      what: "a split before all keys",
      request: split(LEFT, ""),
      code: "REQUEST_INVALID",
      message: `Cannot split tablet ${LEFT}: the key must be in its range and must not be its first key`,
    },
    {
      what: "to halve a tablet with fewer than two keys",
      request: split(LEFT),
      code: "REQUEST_INVALID",
      message: `Cannot split tablet ${LEFT}: it has fewer than two keys`,
    },
    {
      what: "to halve a tablet without a leader",
      before: ({ groups }) => groups.delete(LEFT),
      waitsMs: 6_000,
      request: split(LEFT),
      code: "GROUP_NO_LEADER",
      message: `Cannot split tablet ${LEFT}: it has no leader now; try again later`,
    },
    {
      what: "to halve an empty tablet, after waiting for its leader",
      before: ({ groups, clock }) => {
        groups.delete(LEFT);
        clock.timer(700, () => groups.set(LEFT, [1, 2, 3]));
      },
      waitsMs: 1_000,
      request: split(LEFT),
      code: "REQUEST_INVALID",
      message: `Cannot split tablet ${LEFT}: it has fewer than two keys`,
    },
    {
      what: "to split a tablet that is being merged",
      before: beginMerge,
      request: split(RIGHT, "x"),
      code: "CONFLICT",
      message: `Cannot split tablet ${RIGHT}: another change of it is in progress; try again when it is complete`,
    },
    {
      what: "to merge a tablet that is not there",
      request: (admin) => admin.merge(NONE),
      code: "NOT_FOUND",
      message: "Cannot merge tablet 4711: there is no such tablet",
    },
    {
      what: "to merge the last tablet, which has no right neighbour",
      request: (admin) => admin.merge(RIGHT),
      code: "REQUEST_INVALID",
      message: `Cannot merge tablet ${RIGHT}: it is the last one and has no right neighbour`,
    },
    {
      what: "to merge a tablet that is being merged",
      before: beginMerge,
      request: (admin) => admin.merge(LEFT),
      code: "CONFLICT",
      message: `Cannot merge tablet ${LEFT}: another change of it is in progress; try again when it is complete`,
    },
    {
      what: "to move a tablet that is not there",
      request: move(NONE, 1),
      code: "NOT_FOUND",
      message: "Cannot move tablet 4711: there is no such tablet",
    },
    {
      what: "to move a tablet to a node twice",
      request: move(LEFT, 1, 2, 1),
      code: "REQUEST_INVALID",
      message: `Cannot move tablet ${LEFT}: a node is named twice`,
    },
    {
      what: "to move a tablet to a node that is no member",
      request: move(LEFT, 1, 2, 9),
      code: "NOT_FOUND",
      message: `Cannot move tablet ${LEFT}: the cluster has no node 9`,
    },
    {
      what: "to move a tablet to an acceptor",
      request: move(LEFT, 1, 2, ACCEPTOR),
      code: "REQUEST_INVALID",
      message: `Cannot move tablet ${LEFT}: node 4 is an acceptor and holds no state`,
    },
    {
      what: "to move a tablet to a node that has never been started",
      request: move(LEFT, 1, 2, UNMET),
      code: "CONFLICT",
      message: `Cannot move tablet ${LEFT}: node 5 has never been started; nothing was changed; choose another node`,
    },
    {
      what: "to move a tablet to a drained node",
      before: ({ admin }) => admin.drain(nodeId(3), true, { force: true }),
      request: move(LEFT, 3, 2, 1),
      code: "CONFLICT",
      message: `Cannot move tablet ${LEFT}: node 3 is drained; nothing was changed; choose another node`,
    },
    {
      what: "to drain an acceptor",
      request: (admin) => admin.drain(ACCEPTOR, true),
      code: "REQUEST_INVALID",
      message: "Cannot drain node 4: it is an acceptor and holds no state; nothing was changed",
    },
    {
      what: "to place an acceptor",
      request: (admin) => admin.place(ACCEPTOR, { zone: "b" }),
      code: "REQUEST_INVALID",
      message: "Cannot place node 4: it is an acceptor and holds no state; nothing was changed",
    },
    {
      what: "to drain a node that is no member",
      request: (admin) => admin.drain(nodeId(9), true),
      code: "NOT_FOUND",
      message: "Cannot drain node 9: the cluster has no such node",
    },
    {
      what: "to drain the last node that may hold tablets: an acceptor and one that never came hold none",
      before: async ({ admin }) => {
        for (const id of [1, 3]) await admin.drain(nodeId(id), true, { force: true });
      },
      request: (admin) => admin.drain(nodeId(2), true, { force: true }),
      code: "REQUEST_INVALID",
      message: "Cannot drain node 2: no other node may hold tablets",
    },
    {
      what: "a drain that leaves fewer copies (tablet-admin/redundancy-kept)",
      request: (admin) => admin.drain(nodeId(3), true),
      code: "CONFLICT",
      message:
        "Cannot drain node 3: all data would have only 2 copies, and the replication factor is 3; nothing was changed; first add a node, or use --force",
    },
    {
      what: "a drain that leaves fewer zones (tablet-admin/redundancy-kept)",
      before: async ({ admin, members }) => {
        members.push(memberOf(nodeId(6)));
        for (const [id, zone] of ["a", "b", "c"].entries()) await admin.place(nodeId(id + 1), { zone });
        await admin.place(nodeId(6), { zone: "a" });
      },
      request: (admin) => admin.drain(nodeId(3), true),
      code: "CONFLICT",
      message:
        "Cannot drain node 3: it is the last one of its zone, so the copies would be in 2 instead of 3 zones; nothing was changed; first add a node there, or use --force",
    },
    {
      what: "to place a node that is no member",
      request: (admin) => admin.place(nodeId(9), { zone: "east" }),
      code: "NOT_FOUND",
      message: "Cannot place node 9: the cluster has no such node",
    },
  ])("$what", async (rejection) => {
    await rejects(rejection, await Cluster.found());
  });

  test("one of two requests that drain the last two nodes at the same time (tablet-admin/records-unchanged)", async () => {
    const { admin, directory } = await Cluster.found();
    await admin.drain(nodeId(3), true, { force: true });
    const update = directory.update.bind(directory);
    directory.update = async (wanted) => {
      await Promise.resolve(); // both requests read the records before the first update
      return await update(wanted);
    };
    const ends = await Promise.allSettled([1, 2].map((id) => admin.drain(nodeId(id), true, { force: true })));
    const message = "Cannot drain node 2: no other node may hold tablets";
    expect(ends).toMatchObject([{ status: "fulfilled" }, { reason: { code: "REQUEST_INVALID", message } }]);
    expect(admin.nodes().map(({ drained }) => drained)).toEqual([true, false, true, false, false]);
  });

  test("no move to an empty list of nodes: it unpins the tablet where it is", async () => {
    const cluster = await Cluster.found();
    await cluster.admin.move(LEFT, [nodeId(2)]);
    expect(cluster.map.descriptorOf(LEFT)).toMatchObject({ replicas: [2], pinned: true });
    await cluster.admin.move(LEFT, []);
    expect(cluster.map.descriptorOf(LEFT)).toMatchObject({ replicas: [2], pinned: false });
  });

  test.each(["two words", "a/b", "zürich", "x".repeat(65)])("zone %j", async (zone) => {
    const message = 'Cannot place node 1: a zone has letters, digits, "_", "-" and ".", 64 at most';
    const request: Rejection["request"] = (admin) => admin.place(nodeId(1), { zone, weight: 2_000 });
    await rejects({ what: "", request, code: "REQUEST_INVALID", message }, await Cluster.found());
  });

  test.each([0, -1, 1.5, 1_000_001, Number.NaN, Number.POSITIVE_INFINITY])("weight %d", async (weight) => {
    const message = "Cannot place node 1: its weight must be an integer number of thousandths, from 1 to 1000000";
    const request: Rejection["request"] = (admin) => admin.place(nodeId(1), { zone: "east", weight });
    await rejects({ what: "", request, code: "REQUEST_INVALID", message }, await Cluster.found());
  });
});

describe("AdminService.checkRemovable() rejects a member", () => {
  const next = "`althing member drain 3` moves them, and `althing tablet list` shows when they have moved";
  const request: Rejection["request"] = (admin) => admin.checkRemovable(nodeId(3));
  const leave = async ({ admin }: Cluster, ...tablets: readonly GroupId[]): Promise<void> => {
    for (const tablet of tablets) await admin.move(tablet, [1, 2].map(nodeId));
  };

  test.each<Rejection>([
    {
      what: "that descriptors of tablets name",
      request,
      code: "MEMBERSHIP_REJECTED",
      message: `Cannot remove node 3: it has replicas of 2 tablets, for example ${LEFT}; ${next}`,
    },
    {
      what: "that no descriptor names, while a group still has it as a member",
      before: async (cluster) => {
        await leave(cluster, LEFT, RIGHT);
        cluster.groups.set(LEFT, [1, 2]);
      },
      request,
      code: "MEMBERSHIP_REJECTED",
      message: `Cannot remove node 3: it has replicas of 1 tablet, for example ${RIGHT}; ${next}`,
    },
    {
      what: "while a tablet has no leader that could say whether the member has a replica",
      before: async (cluster) => {
        await leave(cluster, LEFT, RIGHT);
        cluster.groups.set(LEFT, [1, 2]).delete(RIGHT);
      },
      request,
      code: "MEMBERSHIP_REJECTED",
      message: `Cannot remove node 3: tablet ${RIGHT} has no leader now, so it is unknown whether the node has a replica of it; ${next}`,
    },
  ])("$what", async (rejection) => {
    await rejects(rejection, await Cluster.found());
  });

  test("that has a replica of a tablet of which this node has not learned yet", async () => {
    const cluster = await Cluster.found();
    await leave(cluster, LEFT, RIGHT);
    for (const tablet of [LEFT, RIGHT]) cluster.groups.set(tablet, [1, 2]);
    const { directory } = cluster;
    directory.refresh = () =>
      cluster.declare(placeTablet(directory, LEFT, { replicas: [3].map(nodeId), pinned: true }));
    await expect(cluster.admin.checkRemovable(nodeId(3))).rejects.toThrow(`replicas of 1 tablet, for example ${LEFT}`);
  });

  test("that is still draining, without advising to drain it", async () => {
    const { admin } = await Cluster.found();
    await admin.drain(nodeId(3), true, { force: true });
    await expect(admin.checkRemovable(nodeId(3))).rejects.toThrow("; the node is still draining, and");
  });

  test("with a command that has its id in decimal, as the command line reads it", async () => {
    const cluster = await Cluster.found();
    cluster.groups.set(LEFT, [1, 2, 16]);
    await expect(cluster.admin.checkRemovable(nodeId(16))).rejects.toThrow("`althing member drain 16`");
  });

  test("only until its last replica is gone", async () => {
    const cluster = await Cluster.found();
    await leave(cluster, LEFT, RIGHT);
    for (const tablet of [LEFT, RIGHT]) cluster.groups.set(tablet, [1, 2]);
    await expect(cluster.admin.checkRemovable(nodeId(3))).resolves.toBeUndefined();
  });

  test("tablet-admin/removal-fenced: although a replaced leader does not know of its replica", async () => {
    const cluster = await Cluster.found();
    const [{ admin }, node] = [cluster, nodeId(3)];
    await leave(cluster, LEFT, RIGHT);
    cluster.groups.set(LEFT, [1, 2]);
    cluster.outdatedGroups.set(RIGHT, [1, 2]);
    await admin.checkRemovable(node);
    await expect(admin.whileFenced(node, () => admin.checkRemovable(node))).rejects.toThrow(`for example ${RIGHT}`);
  });
});

test("tablet-admin/removal-fenced: a rejected removal does not lift a fence on which another one relies", async () => {
  const { admin, directory } = await Cluster.found();
  const node = nodeId(3);
  const update = directory.update.bind(directory);
  // The second removal fences the node before the first one learns that its own update is applied.
  vi.spyOn(directory, "update").mockImplementationOnce(async (change) => {
    const isApplied = await update(change);
    await admin.whileFenced(node, () => Promise.resolve());
    return isApplied;
  });
  const rejection = new AlthingError("MEMBERSHIP_REJECTED", "Cannot remove node 3");
  await expect(admin.whileFenced(node, () => Promise.reject(rejection))).rejects.toBe(rejection);
  expect(nodeRecord(directory, node).fenced).toBe(true);
});

describe("AdminService.merge()", () => {
  test.each([
    ["succeeds if the merge is completed", completeMerge, "merged"],
    ["fails if the merge is cancelled, which raises the epoch too", cancelMerge, "CONFLICT"],
  ])("%s", async (_, end, expected) => {
    const cluster = await Cluster.found();
    const outcome = cluster.admin.merge(LEFT).then(
      () => "merged",
      (error: unknown) => (error instanceof AlthingError ? error.code : error),
    );
    await cluster.clock.advance(100);
    await cluster.declare(end(cluster.directory, LEFT));
    await cluster.clock.advance(100);
    expect(await outcome).toBe(expected);
  });
});

describe("AdminService.transactions()", () => {
  test("asks only the tablets that some node calls busy, and names the nodes that do not respond", async () => {
    const cluster = await Cluster.found();
    cluster.busy.set(1, []).set(2, [RIGHT]);
    expect((await cluster.admin.surveyTransactions()).silentNodes).toEqual([3, UNMET]);
    expect(cluster.surveyed).toEqual([RIGHT]);
  });

  test("does not report a transaction as ended while a node does not respond", async () => {
    const { admin } = await Cluster.found();
    const id = transactionId({ start: TIMESTAMP_ZERO, process: 1, counter: 1 });
    await expect(admin.transaction(id)).rejects.toThrow("did not respond");
    await expect(admin.resolve(id)).rejects.toThrow("did not respond");
  });
});
