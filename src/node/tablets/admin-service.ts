/**
 * Serves operators' requests about the keyspace, on any node. The declared state comes from the tablet directory; the
 * current state comes from each tablet's leader.
 * Owns    querying the leaders, combining their responses, and waiting until a declared change is complete.
 * Leaves  the changes themselves to the controllers. The keyspace works without this file.
 *
 * tablet-admin/records-unchanged. A change is declared only if the directory records that it was decided from are
 *     unchanged (tablet-map/versioned-update).
 * tablet-admin/redundancy-kept. Unless it is forced, a drain is rejected if the remaining nodes cannot hold as many
 *     copies, in as many zones, as now. A dead node holds none now. A node is removed only when it has no replicas.
 *     Even a dead or empty node is neither drained nor removed while an earlier drain relies on it: the planner would
 *     then delete the copies on the drained node without a replacement.
 * tablet-admin/removal-fenced. A node whose record is fenced gets no new replica. A removal fences its node, and only
 *     then makes the check on which it relies. Otherwise the only replica of a tablet could move to the node between
 *     the check and the change of the members. In that check each leader proves its leadership, because a replaced one
 *     may not know the node as a member. A rejected removal lifts only a fence on which no other removal relies.
 *
 * Example for tablet-admin/records-unchanged: nodes 1 and 2 are the last ones that may hold tablets. One operator
 * drains node 1 and another one node 2 at the same time. Each request relies on the other node, so each update expects
 * that node's record to be unchanged. The second update is rejected, its repeated checks fail, and one node stays.
 */
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type GroupId, type NodeId, nodeId } from "../../base/ids.ts";
import type { FeatureGates } from "../../config/cluster-version.ts";
import { defaultLimits } from "../../config/limits.ts";
import { ZONE_PATTERN, ZONE_RULE } from "../../config/node-config.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import type { Directory, DirectoryUpdate } from "../../coordination/directory.ts";
import { storedSetting } from "../../coordination/replicated-settings.ts";
import { DIRECTORY_CHANGES_MAX } from "../../coordination/store/directory-state.ts";
import { ignoreOperatingError } from "../../group/ignore-operating-error.ts";
import { branchOf } from "../../keyspace/branch-ids.ts";
import { containsKey } from "../../keyspace/key-range.ts";
import { MAIN_BRANCH, type TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { declareMerge, placeTablet } from "../../keyspace/tablet-map.ts";
import type { TabletMaps } from "../../keyspace/tablet-maps.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { TransactionSummary } from "../../txn/tablet/transaction-list.ts";
import type { TransactionId } from "../../txn/tablet-protocol.ts";
import { compareAges, processOf, startOf } from "../../txn/transaction-id.ts";
import { isDead } from "../placement/node-liveness.ts";
import {
  eligibleNodes,
  expectNodeRecord,
  type NodeRecord,
  nodeRecord,
  nodeRecordUpdate,
} from "../placement/node-records.ts";
import { nodeOfProcess } from "./gateway-process.ts";
import type {
  DrainOptions,
  KeyspaceAdmin,
  NodeInfo,
  TabletInfo,
  TabletPage,
  TransactionInfo,
  TransactionSurvey,
} from "./keyspace-admin.ts";
import { SplitDeclarer } from "./split-declarer.ts";
import type { TabletCallClient } from "./tablet-call-client.ts";

export interface AdminServiceOptions {
  readonly directory: Directory;
  readonly maps: () => TabletMaps;
  readonly nodes: () => readonly Member[];
  readonly calls: TabletCallClient;
  readonly clock: Clock;
  readonly features?: FeatureGates | undefined;
  /** Another reason against draining or removing a node: the erasure coding of files. */
  readonly whyNeeded?: ((node: NodeId) => Promise<string | undefined>) | undefined;
}

const CALL_MS = 1_000;
/** More concurrent calls would queue until they time out. */
const CONCURRENT_CALLS_MAX = 256;
const SETTLE_MS = 5_000;
const DONE_MS = 15_000;
const DECLARE_ATTEMPTS = 3;
const POLL_MS = 20;
const TRANSACTIONS = 100;
/** A node with a long queue of waiters is often slow, too. */
const SURVEY_MS = 2_000;

export class AdminService implements KeyspaceAdmin {
  readonly #options: AdminServiceOptions;
  readonly #splits: SplitDeclarer;

  constructor(options: AdminServiceOptions) {
    this.#options = options;
    this.#splits = new SplitDeclarer(options.directory);
  }

  // Tablets

  async tablets(): Promise<readonly TabletInfo[]> {
    return await this.#describe(this.#options.maps().main.descriptors);
  }

  async tabletPage({ offset, limit }: TabletPage): ReturnType<KeyspaceAdmin["tabletPage"]> {
    const { descriptors } = this.#options.maps().main;
    return { tablets: await this.#describe(descriptors.slice(offset, offset + limit)), total: descriptors.length };
  }

  async #describe(
    descriptors: readonly TabletDescriptor[],
    type: "info" | "proved-info" = "info",
  ): Promise<readonly TabletInfo[]> {
    const describe = async (descriptor: TabletDescriptor): Promise<TabletInfo> => {
      const { tablet, range, epoch, replicas, pinned, change } = descriptor;
      const leading = await this.#options.calls.call(replicas, { type, tablet }, type === "info" ? CALL_MS : SETTLE_MS);
      return { tablet, range, epoch, replicas, pinned, change, leading };
    };
    const views: TabletInfo[] = [];
    for (let from = 0; from < descriptors.length; from += CONCURRENT_CALLS_MAX) {
      views.push(...(await Promise.all(descriptors.slice(from, from + CONCURRENT_CALLS_MAX).map(describe))));
    }
    return views;
  }

  nodes(): readonly NodeInfo[] {
    const { directory, maps, nodes } = this.#options;
    const { descriptors } = maps();
    return nodes().map(({ id, name }) => {
      const { zone, weight, drained } = nodeRecord(directory, id);
      const tablets = descriptors.filter(({ replicas }) => replicas.includes(id)).length;
      return { drained, weight, zone, node: id, name, tablets };
    });
  }

  async split(tablet: GroupId, splitKey: Uint8Array | undefined): Promise<{ readonly right: GroupId }> {
    const { maps } = this.#options;
    const descriptor = this.#descriptorOf("split", tablet);
    const { keyBytesMax } = defaultLimits; // no node allows more
    if (splitKey !== undefined && splitKey.length > keyBytesMax) {
      throw invalid(
        `Cannot split tablet ${tablet}: the key has ${splitKey.length} bytes, and keyBytesMax is ${keyBytesMax}`,
      );
    }
    const at = splitKey ?? (await this.#medianKey(descriptor));
    const { range } = descriptor;
    if (!containsKey(range, at) || containsKey({ from: at, to: undefined }, range.from)) {
      throw invalid(`Cannot split tablet ${tablet}: the key must be in its range and must not be its first key`);
    }
    const right = await this.#splits.declare({ tablet, at, isSticky: true });
    if (right === undefined) throw changeInProgress("split", tablet);
    await this.#waitUntil("split", tablet, () => maps().parentOf(right) === undefined);
    await this.#waitForLeader(right);
    return { right };
  }

  async merge(tablet: GroupId): Promise<void> {
    const { directory, maps } = this.#options;
    const { range } = this.#descriptorOf("merge", tablet);
    if (range.to === undefined)
      throw invalid(`Cannot merge tablet ${tablet}: it is the last one and has no right neighbour`);
    const { descriptor: right } = maps().of(branchOf(tablet)).at(range.to);
    const outcome = await this.#declare(() => declareMerge(directory, tablet, right.tablet));
    if (outcome !== "declared") throw changeInProgress("merge", tablet);
    await this.#waitUntil("merge", tablet, () => maps().descriptorOf(tablet)?.change?.type !== "merge");
    if (maps().descriptorOf(right.tablet) === undefined) return; // the epoch also rises if the merge is cancelled
    const reason = "together they are too large, or an old transaction in them has no outcome yet";
    throw conflict(
      `Cannot merge tablet ${tablet} with ${right.tablet}: ${reason}; nothing was changed, try again later`,
    );
  }

  async move(tablet: GroupId, to: readonly NodeId[]): Promise<void> {
    const { directory, nodes } = this.#options;
    this.#descriptorOf("move", tablet);
    if (new Set(to).size < to.length) throw invalid(`Cannot move tablet ${tablet}: a node is named twice`);
    for (const id of to) {
      const node = nodes().find((member) => member.id === id);
      if (node === undefined) throw notFound(`Cannot move tablet ${tablet}: the cluster has no node ${id}`);
      if (node.acceptor === true)
        throw invalid(`Cannot move tablet ${tablet}: node ${id} is an acceptor and holds no state`);
    }
    const pinned = to.length > 0;
    const outcome = await this.#declare(() => {
      const { replicas } = this.#descriptorOf("move", tablet);
      const added = to.filter((id) => !replicas.includes(id));
      const fenced = added.find((id) => nodeRecord(directory, id).fenced); // tablet-admin/removal-fenced
      if (fenced !== undefined)
        throw conflict(`Cannot move tablet ${tablet}: node ${fenced} is being removed; choose another node`);
      const unfit = to.find((id) => !this.#isEligible(id)); // the planner would end the pin at once
      if (unfit !== undefined) {
        const why = nodeRecord(directory, unfit).drained ? "is drained" : "has never been started";
        throw conflict(`Cannot move tablet ${tablet}: node ${unfit} ${why}; nothing was changed; choose another node`);
      }
      const update = placeTablet(directory, tablet, { replicas: pinned ? to : replicas, pinned });
      return update && { ...update, expect: [...update.expect, ...added.map((id) => expectNodeRecord(directory, id))] };
    });
    if (outcome === "rejected") throw changeInProgress("move", tablet);
  }

  /** The planner may change a descriptor at the same moment, so a rejected update is built again. */
  async #declare(build: () => DirectoryUpdate | undefined): Promise<"declared" | "no-update" | "rejected"> {
    for (let attempt = 0; attempt < DECLARE_ATTEMPTS; attempt++) {
      const update = build();
      if (update === undefined) return "no-update";
      if (await this.#options.directory.update(update)) return "declared";
    }
    return "rejected";
  }

  // Nodes

  async drain(node: NodeId, drained: boolean, { force = false }: DrainOptions = {}): Promise<void> {
    this.#checkHoldsState("drain", node);
    await this.#changeRecord("drain", node, async (record) => {
      if (drained) await this.#checkDrain(node, force);
      else if (record.fenced && !force) {
        // tablet-admin/removal-fenced
        const next = `repeat \`althing member remove ${node}\`, or use --force if no such command is still running`;
        throw conflict(`Cannot undo the drain of node ${node}: its removal has begun; nothing was changed; ${next}`);
      }
      return { ...record, drained, fenced: drained && record.fenced };
    });
  }

  /** tablet-admin/redundancy-kept */
  async #checkDrain(node: NodeId, force: boolean): Promise<void> {
    const { directory, nodes, whyNeeded } = this.#options;
    const need = force ? undefined : await whyNeeded?.(node);
    const eligible = eligibleNodes(directory, nodes()).map(({ id, zone }) => ({ id: nodeId(Number(id)), zone }));
    const before = eligible.filter(({ id }) => !isDead(directory, id));
    const after = before.filter(({ id }) => id !== node);
    if (after.length === 0) throw invalid(`Cannot drain node ${node}: no other node may hold tablets`);
    if (force) return;
    const factor = storedSetting(directory, "replication.factor");
    const zonesOf = (some: typeof eligible): number => Math.min(factor, new Set(some.map(({ zone }) => zone)).size);
    const next = "nothing was changed; first add a node";
    if (after.length < Math.min(factor, before.length)) {
      const copies = `${after.length === 1 ? "one copy" : `${after.length} copies`}, and the replication factor is ${factor}`;
      throw conflict(`Cannot drain node ${node}: all data would have only ${copies}; ${next}, or use --force`);
    }
    const reliance = this.#relianceOn(node);
    if (reliance !== undefined) throw conflict(`Cannot drain node ${node}: ${reliance}`);
    if (need !== undefined) throw conflict(`Cannot drain node ${node}: ${need}; ${next}, or use --force`);
    if (zonesOf(after) < zonesOf(before)) {
      const zones = `the copies would be in ${zonesOf(after)} instead of ${zonesOf(before)} zones`;
      throw conflict(
        `Cannot drain node ${node}: it is the last one of its zone, so ${zones}; ${next} there, or use --force`,
      );
    }
  }

  /**
   * Fails with MEMBERSHIP_REJECTED while the node has a replica of a tablet, or while that is unknown: data that only
   * this node has would be lost, and a node that was removed from the cluster cannot lead a group.
   */
  async checkRemovable(node: NodeId): Promise<void> {
    const { directory, maps, features } = this.#options;
    await directory.refresh(); // an old map may lack tablets that the node has
    // tablet-admin/removal-fenced. A proof wakes the tablet, so the check before the fence goes without.
    const needsProof = nodeRecord(directory, node).fenced && features?.isActive("safe-defaults") === true;
    const tablets = await this.#describe(maps().descriptors, needsProof ? "proved-info" : "info");
    // The directory may already list other nodes while replicas still move. The leaders have the current state.
    const held = tablets.filter(({ replicas, leading }) => {
      return replicas.includes(node) || leading === undefined || leading.members.some(({ id }) => id === node);
    });
    const [first] = held;
    if (first === undefined) return await this.#checkSpare(node);
    const isLost = first.leading === undefined && !first.replicas.includes(node);
    const reason = isLost
      ? `tablet ${first.tablet} has no leader now, so it is unknown whether the node has a replica of it`
      : `it has replicas of ${held.length} tablet${held.length === 1 ? "" : "s"}, for example ${first.tablet}`;
    const { drained } = nodeRecord(directory, node);
    const drain = drained ? "the node is still draining" : `\`althing member drain ${node}\` moves them`;
    const next = `${drain}, and \`althing tablet list\` shows when they have moved`;
    throw new AlthingError("MEMBERSHIP_REJECTED", `Cannot remove node ${node}: ${reason}; ${next}`);
  }

  /**
   * tablet-admin/removal-fenced: drains and fences the node, and runs `remove`. That is undone only if the removal is
   * rejected, because after another error it may still take effect.
   */
  async whileFenced(node: NodeId, remove: () => Promise<void>): Promise<void> {
    const { directory } = this.#options;
    // Even if the node is fenced: the new version rejects the undo of an earlier removal.
    const before = await this.#changeRecord("remove", node, async (record) => {
      await this.#checkSpare(node); // a drained node passes this check, so it cannot be made later
      return { ...record, drained: true, fenced: true, isFenceShared: record.fenced };
    });
    // This node may have applied the fence of another removal together with its own. A later one rejects the update.
    const isOwnFence = nodeRecord(directory, node).isFenceShared !== true;
    const undo = nodeRecordUpdate(directory, node, before);
    try {
      await remove();
    } catch (error) {
      if (!before.fenced && isOwnFence && hasCode(error, "MEMBERSHIP_REJECTED"))
        await directory.update(undo).catch(ignoreOperatingError);
      throw error;
    }
  }

  /** tablet-admin/redundancy-kept, erasure/placeable */
  async #checkSpare(node: NodeId): Promise<void> {
    const need = await this.#options.whyNeeded?.(node);
    const erasure = need === undefined ? undefined : `${need}; first add a node, or change the bucket's policy`;
    const reason = this.#relianceOn(node) ?? erasure;
    if (reason !== undefined) throw new AlthingError("MEMBERSHIP_REJECTED", `Cannot remove node ${node}: ${reason}`);
  }

  /** tablet-admin/redundancy-kept. Undefined: no drained node needs this one as its successor. */
  #relianceOn(node: NodeId): string | undefined {
    const { directory, nodes, maps } = this.#options;
    const others = nodes().filter(({ id }) => id !== node);
    const isSpare = eligibleNodes(directory, others).length >= storedSetting(directory, "replication.factor");
    if (isSpare || !maps().main.isBootstrapped || !this.#isEligible(node)) return undefined;
    const drained = others.find(({ id }) => nodeRecord(directory, id).drained && !isDead(directory, id))?.id;
    if (drained === undefined) return undefined;
    const next = `first add a node or run \`althing member drain ${drained} --undo\`, or use --force`;
    return `no other node can take the copies of the drained node ${drained}; nothing was changed; ${next}`;
  }

  #isEligible(node: NodeId): boolean {
    const { directory, nodes } = this.#options;
    return eligibleNodes(directory, nodes()).some(({ id }) => id === String(node));
  }

  async place(node: NodeId, place: { readonly zone?: string; readonly weight?: number }): Promise<void> {
    const { weight, zone } = place;
    if (weight !== undefined && !(Number.isSafeInteger(weight) && weight >= 1 && weight <= 1_000_000)) {
      throw invalid(
        `Cannot place node ${node}: its weight must be an integer number of thousandths, from 1 to 1000000`,
      );
    }
    if (zone !== undefined && !ZONE_PATTERN.test(zone)) {
      throw invalid(`Cannot place node ${node}: a zone has ${ZONE_RULE}`);
    }
    this.#checkHoldsState("place", node);
    await this.#changeRecord("place", node, (record) => ({ ...record, ...place }));
  }

  #checkHoldsState(action: string, node: NodeId): void {
    if (this.#options.nodes().some(({ id, acceptor }) => id === node && acceptor === true))
      throw invalid(`Cannot ${action} node ${node}: it is an acceptor and holds no state; nothing was changed`);
  }

  /**
   * Returns the previous record. tablet-admin/records-unchanged: a change that drains the node relies on the other
   * eligible nodes, so `change` runs again if one of their records has changed since it began.
   */
  async #changeRecord(
    action: string,
    node: NodeId,
    change: (record: NodeRecord) => NodeRecord | Promise<NodeRecord>,
  ): Promise<NodeRecord> {
    const { directory, nodes } = this.#options;
    // One of the concurrent requests succeeds in each round, and there may be one for each node.
    for (let attempt = 0; attempt <= nodes().length; attempt++) {
      if (!nodes().some(({ id }) => id === node)) {
        throw notFound(`Cannot ${action} node ${node}: the cluster has no such node`);
      }
      const before = nodeRecord(directory, node);
      const eligible = eligibleNodes(directory, nodes()).map(({ id }) => nodeId(Number(id)));
      const records = [...new Set([node, ...eligible])].map((id) => expectNodeRecord(directory, id));
      const after = await change(before);
      const expect = records.slice(0, after.drained && !before.drained ? DIRECTORY_CHANGES_MAX : 1);
      if (await directory.update({ ...nodeRecordUpdate(directory, node, after), expect })) return before;
    }
    throw conflict(
      `Cannot ${action} node ${node}: another request has changed the nodes meanwhile; list them and retry`,
    );
  }

  // Transactions

  async transactions(options?: { readonly limit?: number }): Promise<readonly TransactionInfo[]> {
    return (await this.surveyTransactions(options)).transactions;
  }

  /** Asks each node for its busy tablets first, because a call to each of 10,000 leaders is too expensive to poll. */
  async surveyTransactions({ limit = TRANSACTIONS }: { readonly limit?: number } = {}): Promise<TransactionSurvey> {
    const { calls, nodes } = this.#options;
    const silent = new Set<NodeId>();
    const summariesOf = async ({ id }: Member): Promise<readonly TransactionInfo[]> => {
      const busy = await calls.busyTablets(id, SURVEY_MS);
      const ask = async (tablet: GroupId) =>
        (await calls.call([id], { type: "transactions", tablet, limit }, SURVEY_MS))?.map((one) => infoOf(one, tablet));
      const parts = await Promise.all((busy ?? []).map(ask));
      if (busy === undefined || parts.includes(undefined)) silent.add(id);
      return parts.flatMap((part) => part ?? []);
    };
    const dataNodes = nodes().filter(({ acceptor }) => acceptor !== true);
    const found = new Map<TransactionId, TransactionInfo>();
    for (const summary of (await Promise.all(dataNodes.map(summariesOf))).flat()) {
      const before = found.get(summary.transaction);
      found.set(summary.transaction, before === undefined ? summary : merged(before, summary));
    }
    const transactions = [...found.values()].sort((a, b) => compareAges(a.transaction, b.transaction)).slice(0, limit);
    return { transactions, silentNodes: [...silent].sort((a, b) => a - b) };
  }

  async transaction(id: TransactionId): Promise<TransactionInfo | undefined> {
    const { transactions: all, silentNodes } = await this.surveyTransactions({ limit: Number.MAX_SAFE_INTEGER });
    const known = all.find(({ transaction }) => transaction === id);
    if (known !== undefined) return known;
    // A transaction that has only locks is known through its waiters.
    const isHeld = all.some(({ waitsFor }) => waitsFor.some(({ transaction }) => transaction === id));
    if (isHeld) return { ...originOf(id), state: "open", anchor: undefined, keys: [], waitsFor: [] };
    if (silentNodes.length === 0) return undefined;
    throw notFound(
      `Cannot find transaction ${id}: it may be on node ${silentNodes.join(" or ")}, which did not respond`,
    );
  }

  async resolve(transaction: TransactionId): Promise<"committed" | "aborted" | "forgotten"> {
    const { maps } = this.#options;
    const view = await this.transaction(transaction);
    if (view === undefined)
      throw notFound(`Cannot resolve transaction ${transaction}: no tablet knows it, so nothing waits for it`);
    const { anchor, keys } = view;
    if (anchor === undefined) {
      const reason = "it has prepared nothing; its locks expire when its client is unresponsive";
      throw conflict(`Cannot resolve transaction ${transaction}: ${reason}`);
    }
    const { descriptor } = maps()
      .of(view.branch ?? MAIN_BRANCH)
      .at(anchor);
    const { tablet } = descriptor;
    const call = { type: "settle", tablet, transaction, anchor, keys } as const;
    const settled = await this.#options.calls.call(descriptor.replicas, call, SETTLE_MS);
    if (settled === undefined) {
      const reason =
        "its gateway is alive and continues it, or the tablet with its record has no leader; try again later";
      const prepared = "if it is in pg_prepared_xacts, use COMMIT PREPARED or ROLLBACK PREPARED";
      throw conflict(`Cannot resolve transaction ${transaction}: ${reason}; ${prepared}`);
    }
    return settled.decision?.type ?? "forgotten";
  }

  #descriptorOf(action: string, tablet: GroupId): TabletDescriptor {
    const descriptor = this.#options.maps().descriptorOf(tablet);
    if (descriptor === undefined) throw notFound(`Cannot ${action} tablet ${tablet}: there is no such tablet`);
    return descriptor;
  }

  async #medianKey(descriptor: TabletDescriptor): Promise<Uint8Array> {
    const { tablet } = descriptor;
    const ask = () => this.#options.calls.call(descriptor.replicas, { type: "middle", tablet }, DONE_MS);
    // A tablet that is new, or whose leadership is being transferred, has no leader for a moment.
    const bytes = (await ask()) ?? (await this.#waitForLeader(tablet).then(ask));
    if (bytes === undefined) {
      throw new AlthingError("GROUP_NO_LEADER", `Cannot split tablet ${tablet}: it has no leader now; try again later`);
    }
    if (bytes.length === 0) throw invalid(`Cannot split tablet ${tablet}: it has fewer than two keys`);
    return bytes;
  }

  /** Waits for a leader, so that the next request finds one. A timeout is no failure: the tablet was split anyway. */
  async #waitForLeader(tablet: GroupId): Promise<void> {
    const { clock, maps } = this.#options;
    const untilMs = clock.monotonicMs() + SETTLE_MS;
    while (clock.monotonicMs() < untilMs) {
      const descriptor = maps().descriptorOf(tablet);
      if (descriptor === undefined) return; // it was merged again
      if ((await this.#options.calls.call(descriptor.replicas, { type: "info", tablet }, CALL_MS)) !== undefined)
        return;
      await sleep(clock, POLL_MS);
    }
  }

  async #waitUntil(action: string, tablet: GroupId, isDone: () => boolean): Promise<void> {
    const { clock, directory, maps } = this.#options;
    const untilMs = clock.monotonicMs() + DONE_MS;
    // The map is refreshed after a whole log entry. Until then it lacks the declaration, as if the change had ended.
    const { version } = directory;
    while (maps().main.version < version || !isDone()) {
      if (clock.monotonicMs() >= untilMs) {
        const text = `Cannot wait any longer for the ${action} of tablet ${tablet}: it was declared and continues in the background`;
        throw new AlthingError("TIMEOUT", text);
      }
      await sleep(clock, POLL_MS);
    }
  }
}

function infoOf(summary: TransactionSummary, tablet: GroupId): TransactionInfo {
  const branch = branchOf(tablet);
  return { ...summary, ...originOf(summary.transaction), ...(branch !== MAIN_BRANCH && { branch }) };
}

function originOf(transaction: TransactionId): Pick<TransactionInfo, "transaction" | "began" | "gateway"> {
  return { transaction, began: startOf(transaction), gateway: nodeOfProcess(processOf(transaction)) };
}

/** Combines what two tablets know of one transaction. The one with its record knows more. */
function merged(a: TransactionInfo, b: TransactionInfo): TransactionInfo {
  const [more, less] = weight[a.state] >= weight[b.state] ? [a, b] : [b, a];
  return {
    ...more,
    anchor: more.anchor ?? less.anchor,
    keys: [...a.keys, ...b.keys],
    waitsFor: [...a.waitsFor, ...b.waitsFor],
  };
}

const weight: Readonly<Record<TransactionInfo["state"], number>> = {
  open: 0,
  waiting: 1,
  flushed: 2,
  sealed: 3,
  prepared: 4,
  staging: 5,
  forgotten: 6,
  aborted: 7,
  committed: 8,
};

const invalid = (text: string): AlthingError => new AlthingError("REQUEST_INVALID", text);
const notFound = (text: string): AlthingError => new AlthingError("NOT_FOUND", text);
const conflict = (text: string): AlthingError => new AlthingError("CONFLICT", text);
const changeInProgress = (action: string, tablet: GroupId): AlthingError =>
  conflict(`Cannot ${action} tablet ${tablet}: another change of it is in progress; try again when it is complete`);
