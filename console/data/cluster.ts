/**
 * The browser's view of the cluster. It polls every node once per second, each at its own origin.
 *
 * console-poll/failover. If the node that served the page is unreachable, the page still shows the other nodes and then
 *     fails over to one of them. Only a same-origin page may write, so a page without its node would be read-only.
 * console-poll/hidden-tab. A hidden tab sends no requests.
 * console-poll/hung-node. A hung node does not delay the reports of the others, and has at most one request in flight.
 */

import type { NodeJson, Plain } from "../../src/api/node.ts";
import type { Member } from "../../src/coordination/messages.ts";
import { type Happening, happeningsOf, type Leadership, leadershipOf, type Observation } from "./agreement.ts";
import { handOver } from "./handover.ts";
import { logInAt } from "./login.ts";
import { Observable } from "./observable.ts";
import { API, onUnauthenticated, parseError } from "./request.ts";
import { afterRestart, authorizationAt, hasToken, linkTo, mayAdminister, session, tokensByOrigin } from "./session.ts";
import type { Seconds } from "./timeline.ts";

export interface NodeView {
  readonly id: number;
  readonly member: Plain<Member>;
  /** The origin of the node's console. */
  readonly origin: string;
  /** The last report received. It is stale if `isUp` is false. */
  readonly report: NodeJson | undefined;
  readonly isUp: boolean;
  readonly seconds: Seconds;
}

export interface ClusterView {
  readonly nodes: readonly NodeView[];
  /** The id of the node that served this page, or 0 before its first response. */
  readonly here: number;
  readonly events: readonly Happening[];
  /** Undefined if no node is reachable. */
  readonly leadership: Leadership | undefined;
  /** The report of one of its observers. */
  readonly latest: NodeJson | undefined;
  /** True if all nodes are unreachable. */
  readonly isLost: boolean;
  /** The node that the page is failing over to. */
  readonly failoverTarget: NodeView | undefined;
}

interface NodeState {
  member: Plain<Member>;
  origin: string;
  report: NodeJson | undefined;
  failures: number;
  isPending: boolean;
  event: number;
  readonly seconds: Seconds;
}

const POLL_MS = 1_000;
/** The poll interval after a user action and while a node is unreachable. */
const FAST_POLL_MS = 300;
const TIMEOUT_MS = 2_000;
/** Consecutive failed polls before the page fails over (console-poll/failover). */
const FAILURES_MAX = 4;
const RETAINED_SECONDS = 900;
const RETAINED_OBSERVATIONS = 1_000;

export const cluster: Observable<ClusterView> = new Observable<ClusterView>({
  nodes: [],
  here: 0,
  events: [],
  leadership: undefined,
  latest: undefined,
  isLost: false,
  failoverTarget: undefined,
});

/** The command line that runs `words` on the machine of a node. */
export const commandOf = (words: string): string => `${cluster.value.latest?.invocation ?? "althing"} ${words}`;

export const nodeName = (nodes: readonly NodeView[], id: number): string =>
  nodes.find((node) => node.id === id)?.member.name ?? `node ${id}`;

export const nodeNames = (nodes: readonly NodeView[], ids: readonly number[]): string =>
  new Intl.ListFormat("en").format(ids.toSorted((a, b) => a - b).map((id) => nodeName(nodes, id)));

const known = new Map<number, NodeState>();
let here = 0;
let hereFailures = 0;
let observations: Observation[] = [];
let fastPollUntilMs = 0;
let timer = 0;

/** Starts polling. Call it once. */
export function watchCluster(): void {
  document.addEventListener("visibilitychange", () => {
    if (!document.hidden) pollSoon(); // console-poll/hidden-tab
  });
  afterRestart.tryFailOver = () => {
    const other = cluster.value.nodes.find(({ id, isUp, origin }) => id !== here && isUp && tokensByOrigin.has(origin));
    if (other !== undefined) failOverTo(other);
    return other !== undefined;
  };
  session.listen(() => void poll());
}

/** Polls at the fast interval for the next 10 seconds. */
export function pollSoon(): void {
  fastPollUntilMs = performance.now() + 10_000;
  clearTimeout(timer);
  timer = setTimeout(() => void poll(), FAST_POLL_MS);
}

async function poll(): Promise<void> {
  clearTimeout(timer);
  if (!document.hidden && mayAdminister("monitor")) {
    await (here === 0 ? pollOwnNode() : pollAll());
    publish();
  }
  clearTimeout(timer);
  const isFast = performance.now() < fastPollUntilMs || [...known.values()].some((node) => node.failures > 0);
  timer = setTimeout(() => void poll(), isFast ? FAST_POLL_MS : POLL_MS);
}

async function pollAll(): Promise<void> {
  const asked = [...known].map(([id, node]) => pollNode(id, id === here ? location.origin : node.origin));
  // Console-poll/hung-node
  await Promise.race([Promise.all(asked), new Promise((resolve) => setTimeout(resolve, FAST_POLL_MS))]);
}

/** The first poll, which discovers this node's id and the other members. */
async function pollOwnNode(): Promise<void> {
  const report = await fetchReport(location.origin, 0, 0);
  hereFailures = report === undefined ? hereFailures + 1 : 0;
  if (report === undefined) return;
  here = report.id;
  updateMembers(report);
  applyReport(report);
  // Wait for one poll of each node, so that a slow node is not first shown as unreachable.
  await Promise.all([...known].filter(([id]) => id !== here).map(([id, node]) => pollNode(id, node.origin)));
}

async function pollNode(id: number, origin: string): Promise<void> {
  const node = known.get(id);
  if (node === undefined || node.isPending) return;
  node.isPending = true;
  const report = await fetchReport(origin, Math.max(0, ...node.seconds.keys()), node.event, node.failures > 0);
  node.isPending = false;
  if (report === undefined || report.id !== id) {
    node.failures++;
    return;
  }
  updateMembers(report);
  applyReport(report);
}

async function fetchReport(
  origin: string,
  second: number,
  event: number,
  mayHaveRestarted = false,
): Promise<NodeJson | undefined> {
  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);
    const isOwn = origin === location.origin;
    if (!isOwn && hasToken() && (mayHaveRestarted || !tokensByOrigin.has(origin))) await logInAt(origin, signal);
    const headers = authorizationAt(origin);
    const response = await fetch(`${origin}${API}node?second=${second}&event=${event}`, { signal, headers });
    if (response.status === 401 && isOwn) onUnauthenticated(headers, parseError(await response.json(), 401));
    return response.ok ? ((await response.json()) as NodeJson) : undefined; // same version as this page
  } catch {
    return undefined;
  }
}

function updateMembers({ members, status }: NodeJson): void {
  if (status.removedAsOf > 0) return; // a removed node has a stale member list
  const ids = new Set(members.map(({ id }) => Number(id)));
  for (const id of known.keys()) if (!ids.has(id)) known.delete(id);
  for (const member of members) {
    const id = Number(member.id);
    const origin = originOf(member.clientUrls[0]);
    const node = known.get(id);
    if (node === undefined)
      known.set(id, { member, origin, report: undefined, failures: 0, isPending: false, event: 0, seconds: new Map() });
    else Object.assign(node, { member, origin });
  }
}

/** A page opened at `localhost` reaches the other nodes by that name too, matching its Content-Security-Policy. */
function originOf(url: string | undefined): string {
  if (url === undefined || !URL.canParse(url)) return "";
  const { origin } = new URL(url);
  return location.hostname === "localhost" ? origin.replace("//127.0.0.1", "//localhost") : origin;
}

function applyReport(report: NodeJson): void {
  const node = known.get(report.id);
  if (node === undefined) return;
  node.report = report;
  node.failures = 0;
  for (const row of report.traffic) node.seconds.set(row[0] ?? 0, row);
  for (const second of node.seconds.keys()) {
    if (second >= report.second - RETAINED_SECONDS) break; // the others are newer
    node.seconds.delete(second);
  }
  for (const event of report.events) {
    if (event.number <= node.event) continue; // two polls may overlap
    node.event = event.number;
    observations.push({ ...event, observer: report.id });
  }
  if (report.events.length > 0)
    observations = observations.toSorted((a, b) => a.atMs - b.atMs).slice(-RETAINED_OBSERVATIONS);
}

function publish(): void {
  const nodes = [...known]
    .map(
      ([id, { member, origin, report, failures, seconds }]): NodeView => ({
        id,
        member,
        origin,
        report,
        isUp: failures === 0 && report !== undefined,
        seconds,
      }),
    )
    .sort((a, b) => a.id - b.id);
  const up = nodes.filter(({ isUp }) => isUp);
  const own = known.get(here);
  const other = up.find(({ id }) => id !== here);
  const mustFailOver = own !== undefined && own.failures >= FAILURES_MAX && other !== undefined;
  const voters = nodes.filter(({ member }) => !member.isLearner && !member.isDataOnly).map(({ id }) => id);
  const views = up.map(({ id, report }) => ({
    observer: id,
    leader: Number(report?.status.leader),
    term: report?.status.raftTerm ?? 0,
  }));
  const leadership = leadershipOf(views, voters);
  const latest = up.find(({ id }) => leadership?.observers.includes(id))?.report;
  cluster.set({
    nodes,
    here,
    events: happeningsOf(observations, voters),
    leadership,
    latest: latest ?? cluster.value.latest,
    isLost: nodes.length === 0 ? hereFailures > 1 : up.length === 0,
    failoverTarget: mustFailOver ? other : undefined,
  });
  if (mustFailOver) failOverTo(other);
}

/** Opens the same route on another node (console-poll/failover). The `from` parameter names the unreachable node. */
function failOverTo(node: NodeView): void {
  const [place = "", query = ""] = location.hash.split("?", 2);
  const search = new URLSearchParams(query);
  search.set("from", String(here));
  handOver(search);
  location.replace(linkTo(node.origin, `${place === "" ? "#/" : place}?${search.toString()}`));
}
