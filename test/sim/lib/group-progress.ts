/**
 * One kind of fault on one node after the other, and no other faults. While it lasts, a majority of nodes that can
 * reach each other and can write must continue to serve. All checks of the group scenario apply too. The kinds are:
 *
 * - `deaf`: the node can send but not receive. If it leads, it must notice this and step down (check-quorum).
 * - `mute`: the node can receive but not send. The present leader must stay leader (pre-vote).
 * - `absent`: the node is cut off in both directions, and returns. The present leader must stay leader (pre-vote).
 * - `split`: the largest possible minority, including the node, is cut off from the rest, but its nodes can reach each
 *   other.
 * - `stalled`: the node's disk hangs. If it leads, it must step down.
 * - `paused`: the node's process is paused.
 * - `wiped`: the node returns with an empty disk. In the end every node must have a vote again.
 * - `behind`: the node can neither send nor receive, and the others delete the log entries that it misses. It gets the
 *   whole state in a snapshot, and with it the results of the commands that it had sent.
 * - `expired`: the same, but with fewer sessions than nodes, so the node's own session ends meanwhile.
 * - `broken`: the node is cut off and falls behind. When it returns, its links break repeatedly, and each time they
 *   interrupt its snapshot.
 * - `amnesia`: the largest possible minority, including the node, is cut off. When it returns, one of the nodes that
 *   served meanwhile comes back with an empty disk, and the others are paused. No node has to serve then, but the
 *   remaining nodes must not elect a leader that lacks acknowledged writes.
 * - `sleeper`: the largest possible minority, including the node, is paused. It continues when one of the nodes that
 *   served meanwhile comes back with an empty disk and the others are paused. An old leader still believes that it
 *   leads. The empty disk would accept any leader, but must not give this one a majority.
 * - `rotten`: like `amnesia`, but the disk is not empty: some record of the log is damaged.
 * - `blackout`: all nodes lose power at the same time, three times, while all disks are slow. Then they must serve again.
 *
 * Source  Ongaro 2014, sections 6.4 and 9.6; Howard & Abraham, "Raft does not guarantee liveness in the face of network
 *         faults" (2020), after the outage of 2 November 2020 at Cloudflare.
 */
import { assert } from "../../../src/base/assert.ts";
import type { ConsensusEngine } from "../../../src/config/node-config.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import type { TraceEntry } from "../../../src/sim/report/trace.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { Scenario } from "../../../src/sim/simulate.ts";
import { type GroupNode, type GroupScenarioOptions, groupScenario } from "../../../src/sim/testing/group-scenario.ts";

/** Sorted by how many bugs they find, the most productive one first. */
export const progressKinds = [
  "behind",
  "expired",
  "broken",
  "sleeper",
  "amnesia",
  "rotten",
  "blackout",
  "split",
  "wiped",
  "deaf",
  "mute",
  "absent",
  "stalled",
  "paused",
] as const;
export type ProgressKind = (typeof progressKinds)[number];

/** For these kinds, what follows the faults takes time too. */
const lasting: ReadonlySet<ProgressKind> = new Set(["broken", "sleeper", "amnesia", "rotten"]);

const FAULT_MS = 5_000;
/**
 * `sleeper` pauses nodes repeatedly, so by lag/bounded-extension an election can begin up to ten election timeouts
 * after the fault. That is all of `FAULT_MS`.
 */
const SLEEPER_MS = 6_000;
const faultMsOf = (kind: ProgressKind): number => (kind === "sleeper" ? SLEEPER_MS : FAULT_MS);
/** From the end of one fault to the start of the next. */
const REST_MS = 2_500;
/** `sleeper`, `amnesia`, `rotten`: five election timeouts in which only nodes with less data can communicate. */
const STILL_MS = 2_500;
/** `broken`: one or two chunks arrive between two breaks. */
const RESET_GAP_MS = 120;
const RESETS = 20;
const LOOK_KEYS = 8;
/** `blackout`: enough for an election and some writes. */
const OUTAGE_GAP_MS = 1_000;
/** Four election timeouts, plus the time that a client needs to try another node. */
const GRACE_MS = 3_000;
/** How long after a fault the present leader must have stayed leader. */
const AFTER_MS = 1_000;
/** A leader may lose its quorum only because of the fault itself. */
const SOUND_LINK = { delayMinMs: 0.1, delayMeanMs: 0.5, bytesPerMs: 125_000, lossChance: 0, retransmitMs: 200 };
const TRACE_ENTRIES = 50_000;

/** The other nodes in ring order, starting after `node`. */
function othersOf(nodes: number, node: number): readonly number[] {
  return Array.from({ length: nodes - 1 }, (_, i) => ((node + i) % nodes) + 1);
}

/** The largest minority, starting with `node`. */
function minorityOf(nodes: number, node: number): readonly number[] {
  return [node, ...othersOf(nodes, node)].slice(0, Math.floor((nodes - 1) / 2));
}

function cutOff(apart: readonly number[], nodes: number, atMs: number, forMs: number = FAULT_MS): Fault {
  const cuts = apart.flatMap((node) =>
    othersOf(nodes, node).flatMap((other) => [[node, other] as const, [other, node] as const]),
  );
  return { type: "partition", atMs, shape: "isolate", cuts, forMs };
}

function faultsOn(kind: ProgressKind, nodes: number, node: number, atMs: number): readonly Fault[] {
  const others = othersOf(nodes, node);
  const oneWay = (cuts: readonly (readonly [number, number])[]): Fault => ({
    type: "partition",
    atMs,
    shape: "one-way",
    cuts,
    forMs: FAULT_MS,
  });
  switch (kind) {
    case "deaf":
    case "behind":
    case "expired":
      return [oneWay(others.map((other) => [other, node]))];
    case "mute":
      return [oneWay(others.map((other) => [node, other]))];
    case "absent":
      return [cutOff([node], nodes, atMs)];
    case "split": {
      const few = minorityOf(nodes, node);
      const many = others.filter((other) => !few.includes(other));
      const cuts = few.flatMap((a) => many.flatMap((b) => [[a, b] as const, [b, a] as const]));
      return [{ type: "partition", atMs, shape: "halves", cuts, forMs: FAULT_MS }];
    }
    case "broken": {
      const times = Array.from({ length: RESETS }, (_, i) => atMs + FAULT_MS + (i + 1) * RESET_GAP_MS);
      return [
        cutOff([node], nodes, atMs),
        ...times.flatMap((ms) => others.map((other): Fault => ({ type: "reset", atMs: ms, a: node, b: other }))),
      ];
    }
    case "stalled":
      return [{ type: "stalled-disk", atMs, node, forMs: FAULT_MS }];
    case "paused":
      return [{ type: "pause", atMs, node, forMs: FAULT_MS }];
    case "wiped":
      return [{ type: "wipe", atMs, node, downMs: 500 }];
    case "sleeper":
    case "rotten":
    case "amnesia": {
      const absent = minorityOf(nodes, node);
      const [harmed = node, ...still] = others.slice(absent.length - 1);
      const forMs = faultMsOf(kind);
      const lateMs = atMs + forMs - 50;
      const isAsleep = kind === "sleeper"; // it wakes before it can receive anything
      const away = absent.map((other): Fault => ({ type: "pause", atMs, node: other, forMs }));
      return [
        cutOff(absent, nodes, atMs, isAsleep ? forMs + 2 : forMs),
        ...(isAsleep ? away : []),
        ...still.map((other): Fault => ({ type: "pause", atMs: lateMs, node: other, forMs: STILL_MS })),
        kind === "rotten"
          ? { type: "rot", atMs: lateMs, node: harmed, prefix: "wal/", downMs: 20 }
          : { type: "wipe", atMs: lateMs, node: harmed, downMs: 20 },
      ];
    }
    case "blackout": {
      const all = [node, ...others];
      const outagesMs = [0, 1, 2].map((i) => atMs + i * OUTAGE_GAP_MS);
      const slowMs = outagesMs.map((ms) => ms - OUTAGE_GAP_MS / 4);
      return [
        ...slowMs.flatMap((ms) =>
          all.map((n): Fault => ({ type: "slow-disk", atMs: ms, node: n, factor: 20, forMs: 300 })),
        ),
        ...outagesMs.flatMap((ms) =>
          all.map((n): Fault => ({ type: "crash", atMs: ms, node: n, mode: "power", downMs: 50 })),
        ),
      ];
    }
  }
}

/** The cluster settings of a kind. `behind` keeps nearly no log, so that an absent node needs a snapshot. */
function settingsOf(kind: ProgressKind, nodes: number): Partial<GroupScenarioOptions> {
  const limits = { logRetentionBytes: 256, dirtyBytesMax: 512 };
  const timings = { callTimeoutMs: 10_000 }; // waiting clients are served with results that the snapshot contains
  const busy = { clients: 12, longTimeoutClients: 6, pauseMs: 8, keys: 60, operator: look };
  switch (kind) {
    case "behind":
      return { ...busy, settings: { limits, timings } };
    case "broken":
      return { ...busy, settings: { limits, timings, snapshotBytesPerSecond: 3_000 } };
    case "expired":
      return { ...busy, settings: { sessionsMax: nodes - 1, limits, timings } };
    case "rotten": // the log contains every acknowledged write, and most of each record is its content
      return { clients: 6, pauseMs: 20, paddingBytes: 600, settings: { limits: { dirtyBytesMax: 4 * 1024 * 1024 } } };
    case "blackout": // a single node has no others that remember: many writes must be on the way to its disk
      return nodes === 1 ? { clients: 12, pauseMs: 6 } : { clients: 6, pauseMs: 20 };
    default:
      return { clients: 6, pauseMs: 20 };
  }
}

export function progressScenario(
  kind: ProgressKind,
  run: { readonly seed: number; readonly nodes: number; readonly consensus: ConsensusEngine },
): Scenario<GroupNode> {
  const { seed, nodes, consensus } = run;
  // `sleeper`: after a round one of the nodes with a complete disk leads, and these nodes are paused next.
  const stride = kind === "sleeper" ? nodes - minorityOf(nodes, 1).length : 1;
  const hit = Array.from({ length: 3 }, (_, i) => ((seed + i * stride) % nodes) + 1);
  const gapMs = faultMsOf(kind) + REST_MS + (lasting.has(kind) ? STILL_MS : 0);
  const groups = hit.map((node, i) => faultsOn(kind, nodes, node, 500 + gapMs * i));
  // Connections are reset, so that paused nodes do not get old messages.
  const stalled = kind === "sleeper" ? { stalledMsMax: 0 } : {};
  const mark = groups[0]?.[0]?.type;
  const marks = groups[0]?.filter(({ type }) => type === mark).length ?? 0;
  const scenario = groupScenario(seed, {
    nodes,
    consensus,
    timeoutMs: 300,
    durationMs: 500 + gapMs * hit.length,
    ...settingsOf(kind, nodes),
    faults: groups.flat(),
    network: { datagram: undefined, resetChance: 0, corruptChance: 0, link: SOUND_LINK, ...stalled },
    disk: {},
  });
  return {
    ...scenario,
    maxTraceEntries: TRACE_ENTRIES,
    check: async (ended) => {
      await scenario.check?.(ended);
      const events = ended.trace.entries();
      const marked = events.filter((e) => e.event.type === `fault-${mark}`).map((e) => e.timeMs);
      assert(marked.length === marks * hit.length, "every fault must have happened", { kind, marked });
      const began = hit.map((_, i) => marked[i * marks] ?? 0);
      for (const [i, fromMs] of began.entries()) {
        const toMs = fromMs + faultMsOf(kind);
        const served = scenario.acknowledged.filter(({ byMs }) => byMs > fromMs + GRACE_MS && byMs < toMs).length;
        assert(served > 0, "a majority keeps serving", { kind, node: hit[i], fromMs, toMs });
        if (kind === "wiped") for (const node of ended.nodes) checkVote(node);
        if (kind === "mute" || kind === "absent") checkUndisturbed(events, hit[i] ?? 0, fromMs, toMs + AFTER_MS);
      }
    },
  };
}

/**
 * Reads the state of every node all the time, directly from its replica. The state may be old. But during one life of a
 * node it must only advance, and it must never be incomplete.
 */
async function look(client: SimClient<GroupNode>): Promise<void> {
  const seen = new WeakMap<GroupNode, Map<number, readonly number[]>>();
  while (!client.stopping) {
    for (let node = 1; node <= client.nodes; node++) {
      const key = client.random.below(LOOK_KEYS);
      const call = await client.call(node, async (life) => ({
        life,
        list: await life.group.read(key, { level: "stale" }),
      }));
      if (call.type !== "response") continue;
      const { life, list } = call.value;
      const lists = seen.get(life) ?? new Map<number, readonly number[]>();
      seen.set(life, lists);
      const before = lists.get(key) ?? [];
      const goesOn = before.every((value, i) => list[i] === value);
      assert(goesOn, "transfer/newer-from-leader: the state of a node only advances", {
        node,
        key,
        before: before.length,
        now: list.length,
      });
      lists.set(key, list);
    }
    await client.sleep(3);
  }
}

/** members/return-as-learner: a member that lost its disk votes again, with its new data directory. */
function checkVote({ group, runtime }: Pick<GroupNode, "group" | "runtime">): void {
  const me = group.members.find(({ id }) => id === group.nodeId);
  const { incarnation } = runtime.identity;
  assert(
    me?.role === "voter" && me.incarnation === incarnation,
    "members/return-as-learner: every member has a vote again",
    {
      me,
      incarnation,
    },
  );
}

/** A node that was away must not end the leadership of another node, neither during its absence nor by returning. */
function checkUndisturbed(events: readonly TraceEntry[], away: number, fromMs: number, toMs: number): void {
  const turns = events.filter(({ event }) => event.type === "role");
  const last = new Map<number, TraceEntry>();
  for (const turn of turns) if (turn.timeMs <= fromMs) last.set(turn.node, turn);
  const leader = [...last.values()].find(({ event }) => event["role"] === "leader");
  if (leader === undefined || leader.node === away) return;
  const ended = turns.find(({ node, timeMs }) => node === leader.node && timeMs > fromMs && timeMs < toMs);
  assert(ended === undefined, "election/pre-vote-check-quorum: a node that was away must not end a leadership", {
    away,
    leader: leader.node,
    ended,
  });
}
