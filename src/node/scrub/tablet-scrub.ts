/**
 * The scrub of all tablets (design/storage.md#damage). The leader of the meta group visits them in key order, one at a
 * time, has each replica compute a digest, and has those rebuilt that differ from the majority.
 * Leaves  the digests to `replica-checker.ts`, the comparison to `scrub-verdict.ts`, and rebuilding to
 *         `tablets/tablet-replicas.ts`.
 * Source  Chandra, Griesemer & Redstone 2007 (Paxos made live), section 6.2: a checksum request in the log.
 *
 * scrub/resumes. The progress is an entry of the directory, so a pass continues after restarts and leader changes.
 * scrub/covers-all-keys. The cursor is a key, and advances to the end of the range that was hashed. So a split or a
 *     merge during a pass cannot make it skip keys.
 * scrub/findings-stay. An inconsistent tablet stays in the list until a pass has results from all voters of all
 *     tablets. Its own voters do not suffice, because a split or a merge may have moved its rows to another tablet.
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import type { GroupId, NodeId } from "../../base/ids.ts";
import type { ClusterSettings } from "../../config/cluster-settings.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { type BranchId, MAIN_BRANCH } from "../../keyspace/tablet-descriptor.ts";
import type { TabletMap } from "../../keyspace/tablet-map.ts";
import type { TabletMaps } from "../../keyspace/tablet-maps.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { sleep } from "../../ports/clock.ts";
import type { Ports } from "../../ports/ports.ts";
import { type CheckRequest, type CheckResponse, scrubCall } from "../tablets/scrub-call.ts";
import { type Verdict, verdictOf } from "./scrub-verdict.ts";

export interface ScrubPass {
  /** In milliseconds since 1970. */
  readonly startedAtMs: number;
  /** The tablets that were visited. */
  readonly tablets: number;
  /** Those of which some voter has given no result. */
  readonly incomplete: number;
  /** The replicas that were rebuilt. */
  readonly rebuilt: number;
  /** The first 100 tablets whose replicas differ or are corrupt, without a majority that agrees. */
  readonly inconsistent: readonly GroupId[];
}

export interface ScrubStatus {
  /** The pass in progress. `cursor` is its next key, in hexadecimal: of main, and then of each `branch`. */
  readonly running: (ScrubPass & { readonly cursor: string; readonly branch?: BranchId }) | null;
  /** The last complete pass. */
  readonly last: (ScrubPass & { readonly finishedAtMs: number }) | null;
}

export interface TabletScrubOptions {
  readonly ports: TaskPorts & Pick<Ports, "clock" | "random">;
  readonly directory: Directory;
  readonly settings: ClusterSettings;
  readonly calls: NodeCalls;
  readonly maps: () => Pick<TabletMaps, "of" | "branches">;
  readonly meta: { readonly isReadyLeader: boolean; onChange(listener: () => void): () => void };
}

interface Outcome extends Verdict {
  /** As in `CheckedTablet`. */
  readonly end: string | null;
  readonly voters: readonly NodeId[];
}

const ENTRY = "scrub";
const IDLE_MS = 60_000;
const POLL_MS = 200;
/** How long a replica may take to apply the command. */
const PENDING_MS = 5_000;
const ATTEMPTS_MAX = 3;
/** A cluster that has never had a pass starts one when its leader has run this long, or for `scrub.interval`. */
const FIRST_PASS_MS = 3_600_000;
const INCONSISTENT_MAX = 100;

export function inconsistentTablets({ running, last }: ScrubStatus): readonly GroupId[] {
  return [...new Set([...(running?.inconsistent ?? []), ...(last?.inconsistent ?? [])])];
}

export class TabletScrub {
  readonly #options: TabletScrubOptions;
  readonly #task: BackgroundTask;
  readonly #stopListening: readonly (() => void)[];
  readonly #openedMs: number;

  constructor(options: TabletScrubOptions) {
    this.#options = options;
    const { ports, directory, meta } = options;
    this.#openedMs = ports.clock.monotonicMs();
    const step = (signal: AbortSignal): Promise<StepResult> => this.#step(signal);
    this.#task = new BackgroundTask(ports, { name: "tablet-scrub", step, intervalMs: IDLE_MS });
    const wake = (): void => {
      if (meta.isReadyLeader && this.known.running !== null) this.#task.wake();
    };
    this.#stopListening = [directory.onChange(wake), meta.onChange(wake)];
  }

  /** The status according to this node's copy of the directory. */
  get known(): ScrubStatus {
    const bytes = this.#options.directory.get(ENTRY)?.bytes;
    if (bytes === undefined) return { running: null, last: null };
    return JSON.parse(fromUtf8(bytes)) as ScrubStatus; // `#save` wrote it
  }

  /** The current status. Fails as `Directory.refresh` does. */
  async status(): Promise<ScrubStatus> {
    await this.#options.directory.refresh();
    return this.known;
  }

  /** Starts a pass, unless one is running. Fails as `Directory.update` does. */
  async start(): Promise<ScrubStatus> {
    const { running, last } = await this.status();
    if (running !== null) return { running, last };
    const counts = { tablets: 0, incomplete: 0, rebuilt: 0, inconsistent: [] };
    const started = {
      running: { startedAtMs: Math.floor(this.#options.ports.clock.wallMs()), cursor: "", ...counts },
      last,
    };
    return (await this.#save(this.#version, started)) ? started : await this.status();
  }

  close(): Promise<void> {
    for (const stop of this.#stopListening) stop();
    return this.#task.close();
  }

  get #version(): number {
    return this.#options.directory.get(ENTRY)?.version ?? 0;
  }

  /** scrub/resumes. False: another node has changed the entry. */
  #save(version: number, status: ScrubStatus): Promise<boolean> {
    const changes = [{ name: ENTRY, bytes: utf8(JSON.stringify(status)) }];
    return this.#options.directory.update(
      { expect: [{ name: ENTRY, version }], changes },
      { signal: this.#task.signal },
    );
  }

  async #step(signal: AbortSignal): Promise<StepResult> {
    const { meta, maps, ports } = this.#options;
    if (!meta.isReadyLeader) return "idle";
    const [{ running, last }, version] = [this.known, this.#version];
    if (running === null) {
      if (maps().of(MAIN_BRANCH).isBootstrapped && this.#isDue(last)) await this.start();
      return "idle";
    }
    const { cursor, branch = MAIN_BRANCH, ...before } = running;
    const map = (): TabletMap => maps().of(branch);
    const visited = map().isBootstrapped ? await this.#visit(map, cursor, before, signal) : { pass: before, end: null };
    if (!meta.isReadyLeader) return "idle"; // the next leader checks this tablet
    const { pass, end } = visited;
    const unresolved = pass.incomplete > 0 ? (last?.inconsistent ?? []) : []; // scrub/findings-stay
    const inconsistent = [...new Set([...pass.inconsistent, ...unresolved])].slice(0, INCONSISTENT_MAX);
    const finished = { running: null, last: { ...pass, inconsistent, finishedAtMs: Math.floor(ports.clock.wallMs()) } };
    const next = end === null ? maps().branches.find((id) => id > branch) : branch;
    const position = { cursor: end ?? "", ...(next !== undefined && next !== MAIN_BRANCH && { branch: next }) };
    await this.#save(version, next === undefined ? finished : { running: { ...pass, ...position }, last });
    return "busy";
  }

  #isDue(last: ScrubStatus["last"]): boolean {
    const { settings, ports } = this.#options;
    const intervalMs = settings.get("scrub.interval");
    if (intervalMs < 0) return false;
    if (last !== null) return ports.clock.wallMs() - last.finishedAtMs >= intervalMs;
    return ports.clock.monotonicMs() - this.#openedMs >= Math.min(intervalMs, FIRST_PASS_MS);
  }

  /** Checks the tablet that has the key `cursor`. Returns the new counts and the next key. */
  async #visit(
    map: () => TabletMap,
    cursor: string,
    pass: ScrubPass,
    signal: AbortSignal,
  ): Promise<{ pass: ScrubPass; end: string | null }> {
    const { meta, ports } = this.#options;
    const key = Uint8Array.from(cursor.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
    let isInconsistent = false;
    let voters: readonly NodeId[] = [];
    for (let attempt = 1; ; attempt++) {
      if (!map().isBootstrapped) return { pass, end: null }; // the branch was deleted
      const { tablet, range, replicas } = map().at(key).descriptor;
      // During a move the descriptor names the new replicas, while the old ones may still be the voters.
      const outcome = await this.#check(tablet, [...new Set([...replicas, ...voters])], signal);
      voters = outcome?.voters ?? voters;
      // scrub/covers-all-keys. Hexadecimal keys sort as their bytes do. A split may have taken the cursor's key away.
      const covers = outcome !== undefined && (outcome.end === null || outcome.end > cursor);
      const isComplete = covers && outcome.isComplete;
      // A voter without a result may be all that a majority lacks, so only a majority ends the attempts early.
      const isDecided = isComplete || (covers && outcome.outvoted.length > 0);
      isInconsistent = outcome?.isInconsistent === true || (isInconsistent && !isDecided);
      // A check cancels that of another node, so a deposed leader starts no further one.
      if (!isDecided && attempt < ATTEMPTS_MAX && meta.isReadyLeader) {
        await sleep(ports.clock, POLL_MS, signal);
        continue;
      }
      if (isInconsistent) ports.observer.observe({ type: "tablet-inconsistent", level: "error", tablet });
      return {
        end: covers ? outcome.end : range.to === undefined ? null : range.to.toHex(),
        pass: {
          startedAtMs: pass.startedAtMs,
          tablets: pass.tablets + 1,
          incomplete: pass.incomplete + Number(!isComplete),
          rebuilt: pass.rebuilt + (outcome?.outvoted.length ?? 0),
          inconsistent: [...pass.inconsistent, ...(isInconsistent ? [tablet] : [])].slice(0, INCONSISTENT_MAX),
        },
      };
    }
  }

  /** Compares the replicas, and has the outvoted ones rebuilt. Undefined: no replica has applied the command. */
  async #check(tablet: GroupId, replicas: readonly NodeId[], signal: AbortSignal): Promise<Outcome | undefined> {
    const { clock, random } = this.#options.ports;
    const check = random.below(0x1_0000_0000);
    const ask = async (type: CheckRequest["type"], nodes: readonly NodeId[]): Promise<Map<NodeId, CheckResponse>> =>
      new Map(await Promise.all(nodes.map((node) => this.#call(node, { type, tablet, check }, signal))));
    const announced = await ask("announce", replicas);
    const nodes = replicas.filter((node) => announced.get(node)?.result.type === "pending");
    let responses = await ask("start", nodes);
    const pendingUntilMs = clock.monotonicMs() + PENDING_MS;
    const isWorking = ({ result: { type } }: CheckResponse): boolean =>
      type === "running" || (type === "pending" && clock.monotonicMs() < pendingUntilMs);
    while ([...responses.values()].some(isWorking)) {
      await sleep(clock, POLL_MS, signal);
      responses = await ask("poll", nodes);
    }
    const checked = [...responses.values()].find((response) => response.checked !== undefined)?.checked;
    if (checked === undefined) return undefined;
    const verdict = verdictOf(checked.voters, new Map([...responses].map(([node, { result }]) => [node, result])));
    const confirmed = await ask("rebuild", verdict.outvoted);
    const outvoted = verdict.outvoted.filter((node) => confirmed.get(node)?.result.type !== "unknown");
    const isComplete = verdict.isComplete && outvoted.length === verdict.outvoted.length;
    return { ...verdict, outvoted, isComplete, end: checked.end, voters: checked.voters };
  }

  async #call(node: NodeId, request: CheckRequest, signal: AbortSignal): Promise<[NodeId, CheckResponse]> {
    if (signal.aborted) throw new AlthingError("CLOSED", "Cannot continue the scrub: the node is closing");
    try {
      return [node, await scrubCall.call(this.#options.calls, node, request, { signal })];
    } catch (error) {
      if (!(error instanceof AlthingError) || signal.aborted) throw error;
      return [node, { result: { type: "unknown" } }];
    }
  }
}
