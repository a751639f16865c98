/**
 * Semantic locks: for example, while one order is processed, no other order changes the same customer. A lock is a FIFO
 * queue of runs whose head holds it.
 * Source  Garcia-Molina 1983 (Using Semantic Knowledge for Transaction Processing). Deadlock detection by cycles in the
 *         wait-for graph: Menasce & Muntz 1979.
 *
 * saga-lock/owned-by-run. A lock belongs to a run, not to a process. So it survives a crash, and is held until the run
 *     has ended, compensations included.
 * saga-lock/ended-run. An ended run holds no lock, even if it never released it. Its end adds an entry to the due
 *     list, and waiters in memory also check the holder's status. A process that was paused may request a lock after
 *     the run has ended. It withdraws that request if it knows by then that it has lost the run. Since it may not, a
 *     waiter that becomes the holder gets such an entry too, if others wait behind it.
 * saga-lock/reused-id. The locks of an ended run are released only if its requests are unchanged since before its
 *     status was read. The run may have been purged meanwhile, and a new one with its id has other step keys.
 * saga-lock/deadlock-victim. All runs in a deadlock cycle choose the same victim: the one with the greatest id.
 * saga-lock/shared-wait. A step that stops waiting leaves the queue only if no other step of its run, or of its
 *     children, requests or holds the lock.
 * saga-lock/withdrawn. A cancelled step ends only when its request has left the queue, whichever process made it.
 *     Otherwise a run that continues, or the parent of a cancelled child, would get a lock that no step wants.
 * saga-lock/late-abort. A timeout or a deadlock removes a request before the run records it, so a process that was
 *     paused may do that after another one has resumed the run. It removes nothing if the run holds the lock by then.
 *     Otherwise the other process finds the request gone, and fails the step too.
 * saga-lock/wake-next. An evicted waiter has a row `evicted/<owner>/<name>/<run>`. The transaction that makes its owner
 *     the holder, or removes it from the queue, turns that row into a wake-up. No run in a deadlock is evicted, and
 *     its victim is woken by any waiter of the cycle that is in memory.
 *
 * Children share the locks of the run that started them, because otherwise it could deadlock with its own child.
 */
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { Deferred } from "../../base/deferred.ts";
import { sleep, type Timer } from "../../ports/clock.ts";
import { COMMON, dueRow, firstAndRest, soonTime, wakeRow } from "../admission/due-list.ts";
import { Cancelled, SagaAbort } from "../failure.ts";
import { hasEnded } from "../journals/journal-rules.ts";
import type { LockService, LockWait } from "../run/run-services.ts";
import { dequeue, enqueue, headOf, type Share, type SharedRows, scanKeys } from "../shared-rows.ts";
import { arrayOf, isString, parseStored } from "../stored-data.ts";
import { type EnginePorts, FAILURE_PAUSE_MS, type SagaEvent, sizesOf } from "./engine-options.ts";

interface Waiting {
  readonly name: string;
  readonly owner: string;
  readonly untilMs: number | undefined;
  readonly acquired: Deferred<void>;
}

/** The interval between polls of the lock queues in which runs of this process wait. */
const POLL_BACKOFF: Backoff = { initialDelayMs: 50, maxDelayMs: 1_000, factor: 1.5 };
/** The number of runs checked for a deadlock in each poll. */
const CHECKS = 16;
/** The first poll after a release skips the search. Frequent releases must not postpone it forever. */
const UNSEARCHED_POLLS_MAX = 50;
/** The time that a deadlock's victim gets to leave, before the next search. */
const RECHECK_MS = 2_000;
/** The number of runs that one deadlock search visits. */
const SEARCH_MAX = 100;
/** The number of locks of a run that are read or released together. */
const NAMES_PAGE = 100;
/** The number of waiters of one lock that `waitersFor` reads. */
const WAITERS_MAX = 1_000;
/** A holder that requests its lock this often keeps it until it ends, so its steps need not be listed. */
const STEPS_MAX = 100;
/** More children of one run than this do not wait for one lock in practice. */
const EVICTED_MAX = 100_000;

export const waitQueueOf = (name: string): string => `lock/${name}`;
export const ownerOf = (run: string): string => run.split("/", 1)[0] ?? run;
/** The steps of the owner that request the lock. */
export const requestRow = (owner: string, name: string): string => `owner/${owner}/${name}`;

export class Locks implements LockService {
  readonly #ports: EnginePorts;
  readonly #page: number;
  readonly #share: Share;
  readonly #emit: (event: SagaEvent) => void;
  /** An entry may have been added to the due list. */
  readonly #onWake: () => void;
  readonly #waiting = new Set<Waiting>();
  #timer: Timer | undefined;
  #isPolling = false;
  /** Polls since the last change. */
  #polls = 0;
  #unsearchedPolls = 0;
  #isClosed = false;

  constructor(ports: EnginePorts, share: Share, emit: (event: SagaEvent) => void, onWake: () => void) {
    this.#onWake = onWake;
    this.#ports = ports;
    this.#page = sizesOf(ports).page;
    this.#share = share;
    this.#emit = emit;
  }

  async acquire(name: string, run: string, { step, signal, untilMs }: LockWait): Promise<void> {
    const owner = ownerOf(run);
    await this.#share(async (rows) => {
      const steps = (await stepsOf(rows, owner, name, this.#emit)).filter((other) => other !== step);
      const isHeld = steps.length >= STEPS_MAX && (await headOf(rows, waitQueueOf(name), 1))[0] === owner;
      await enqueue(rows, waitQueueOf(name), owner);
      rows.put(requestRow(owner, name), JSON.stringify([...(isHeld ? ["#held"] : steps), step]));
    });
    if (signal.aborted) await this.#leaveIfEnded(owner, [name]); // saga-lock/ended-run
    const waiting: Waiting = { name, owner, untilMs, acquired: new Deferred() };
    this.#waiting.add(waiting);
    const stop = (): void => {
      waiting.acquired.reject(signal.reason instanceof Error ? signal.reason : new Cancelled("it was cancelled"));
    };
    if (signal.aborted) stop();
    else signal.addEventListener("abort", stop, { once: true });
    this.#schedulePoll(0);
    try {
      await waiting.acquired.promise;
    } catch (error) {
      // If another process resumes the run, it keeps its position in the queue.
      if (!(error instanceof SagaAbort)) throw error;
      if ((await this.#giveUp(owner, name, step)) || signal.aborted) throw error;
    } finally {
      this.#waiting.delete(waiting);
      signal.removeEventListener("abort", stop);
    }
  }

  /** saga-lock/withdrawn */
  async withdraw(name: string, run: string, step: string, isNeeded: () => boolean): Promise<void> {
    while (isNeeded()) {
      try {
        await this.#share((rows) => this.#cancelWait(rows, ownerOf(run), name, step));
        return this.#onWake();
      } catch (error) {
        if (!isNeeded()) return;
        this.#emit({ type: "journal-failed", operation: "withdraw a lock request", error });
        await sleep(this.#ports.clock, FAILURE_PAUSE_MS);
      }
    }
  }

  /** saga-lock/wake-next */
  async watch(name: string, run: string): Promise<boolean> {
    const owner = ownerOf(run);
    const cause = this.#ports.random.bytes(8).toHex(); // saga-due/with-cause
    const victim = await this.#share(async (rows) => {
      const [holder] = await headOf(rows, waitQueueOf(name), 1);
      if (holder === owner || (await rows.get(`${waitQueueOf(name)}/ticket/${owner}`)) === undefined) return owner;
      const greatest = await wakeVictim(rows, owner);
      if (greatest === undefined) rows.put(`evicted/${owner}/${name}/${run}`, cause);
      return greatest;
    });
    if (victim !== undefined && victim !== owner) this.#onWake();
    return victim === undefined;
  }

  /** saga-lock/ended-run. Releases nothing if the id belongs to a run that has not ended. */
  async release(run: string): Promise<void> {
    for (;;) {
      const names = await this.#share((rows) => scanKeys(rows, `owner/${run}/`, NAMES_PAGE));
      if (names.length === 0) return;
      if (!(await this.#leaveIfEnded(run, names))) return await this.#checkNewHolder(run);
      this.#polls = 0;
      this.#schedulePoll(0);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  /** saga-lock/wake-next. Those behind a new holder now wait for it, which can close a cycle of evicted runs. */
  async #checkNewHolder(owner: string): Promise<void> {
    const hasVictim = await this.#share(async (rows) => {
      if ((await rows.scan(`evicted/${owner}/`, 1)).length === 0 || (await wakeVictim(rows, owner)) === undefined)
        return false;
      // For a further cycle. The time is rounded, so that workers that handle the same entry write only one.
      const atMs = (Math.floor(this.#ports.clock.wallMs() / RECHECK_MS) + 2) * RECHECK_MS;
      rows.put(dueRow(COMMON, atMs, "locks", owner), "");
      return true;
    });
    if (hasVictim) this.#onWake();
  }

  /** saga-lock/late-abort. False: the run holds the lock, and nothing was changed. */
  async #giveUp(owner: string, name: string, step: string): Promise<boolean> {
    const hasLeft = await this.#share(async (rows) => {
      const [holder] = await headOf(rows, waitQueueOf(name), 1);
      if (holder !== owner) await this.#cancelWait(rows, owner, name, step);
      return holder !== owner;
    });
    this.#onWake();
    return hasLeft;
  }

  /** saga-lock/shared-wait */
  async #cancelWait(rows: SharedRows, owner: string, name: string, step: string): Promise<void> {
    const others = (await stepsOf(rows, owner, name, this.#emit)).filter((other) => other !== step);
    if (others.length > 0) rows.put(requestRow(owner, name), JSON.stringify(others));
    else await leave(rows, owner, name, this.#ports.clock.wallMs());
  }

  /** saga-lock/reused-id. False: the run has not ended. */
  async #leaveIfEnded(owner: string, names: readonly string[]): Promise<boolean> {
    const requestsIn = (rows: SharedRows): Promise<readonly (string | undefined)[]> =>
      Promise.all(names.map((name) => rows.get(requestRow(owner, name))));
    const before = await this.#share(requestsIn);
    const [view] = await this.#ports.journal.views([owner], true);
    if (view !== undefined && !hasEnded(view.status)) return false;
    await this.#share(async (rows) => {
      const now = await requestsIn(rows);
      const nowMs = this.#ports.clock.wallMs();
      for (const [index, name] of names.entries())
        if (now[index] === before[index]) await leave(rows, owner, name, nowMs);
    });
    this.#onWake();
    return true;
  }

  #schedulePoll(delayMs: number): void {
    if (this.#isClosed || this.#isPolling || this.#waiting.size === 0) return;
    this.#timer?.cancel();
    this.#timer = this.#ports.clock.timer(delayMs, () => void this.#pollAll());
  }

  async #pollAll(): Promise<void> {
    this.#isPolling = true;
    try {
      const waiting = [...this.#waiting];
      for (let at = 0; at < waiting.length; at += this.#page) await this.#settle(waiting.slice(at, at + this.#page));
      if (this.#polls > 0 || ++this.#unsearchedPolls > UNSEARCHED_POLLS_MAX) {
        this.#unsearchedPolls = 0;
        await this.#breakDeadlocks(waiting.slice(0, CHECKS));
      }
    } catch (error) {
      this.#emit({ type: "journal-failed", operation: "check locks", error });
    }
    this.#isPolling = false;
    this.#polls++;
    this.#schedulePoll(backoffMs(POLL_BACKOFF, this.#polls + 1));
  }

  async #settle(waiting: readonly Waiting[]): Promise<void> {
    const heads = await this.#heads([...new Set(waiting.map(({ name }) => name))]);
    const nowMs = this.#ports.clock.wallMs();
    for (const one of waiting) {
      const holder = heads.get(one.name);
      if (holder === one.owner) one.acquired.resolve();
      else if (one.untilMs !== undefined && nowMs >= one.untilMs) {
        one.acquired.reject(new SagaAbort(`${one.name} was locked by the run ${holder ?? "unknown"} for too long`));
      }
    }
  }

  /** Breaks deadlocks (saga-lock/deadlock-victim), checking a few waiters per call. */
  async #breakDeadlocks(waiting: readonly Waiting[]): Promise<void> {
    for (const one of waiting) {
      if (!this.#waiting.delete(one)) continue;
      this.#waiting.add(one); // the next call checks other waiters
      const isRemoved = async (rows: SharedRows): Promise<boolean> =>
        (await rows.get(requestRow(one.owner, one.name))) === undefined; // saga-lock/late-abort
      const victim = await this.#share(async (rows) =>
        (await isRemoved(rows)) ? one.owner : await wakeVictim(rows, one.owner),
      );
      if (victim !== undefined) this.#onWake();
      if (victim !== one.owner) continue;
      one.acquired.reject(new SagaAbort(`deadlock with another run; the last lock requested was ${one.name}`));
    }
  }

  /** Returns the holder of each lock, and removes ended runs from the queues (saga-lock/ended-run). */
  async #heads(names: readonly string[]): Promise<ReadonlyMap<string, string>> {
    const heads = new Map<string, string>();
    for (let open = names; open.length > 0;) {
      const found = await this.#share((rows) => Promise.all(open.map((name) => headOf(rows, waitQueueOf(name), 1))));
      const owners = found.map(([owner]) => owner ?? "");
      const views = await this.#ports.journal.views(owners, true);
      const changed: string[] = [];
      for (const [index, name] of open.entries()) {
        const owner = owners[index] ?? "";
        const view = views[index];
        if (owner === "") continue;
        heads.set(name, owner);
        if (view !== undefined && !hasEnded(view.status)) continue;
        await this.#leaveIfEnded(owner, [name]);
        changed.push(name);
      }
      open = changed;
    }
    return heads;
  }
}

async function leave(rows: SharedRows, owner: string, name: string, nowMs: number): Promise<void> {
  const [holder, next, behind] = await headOf(rows, waitQueueOf(name), 3);
  await dequeue(rows, waitQueueOf(name), owner);
  rows.delete(requestRow(owner, name));
  await wake(rows, owner, name);
  if (holder !== owner || next === undefined) return;
  await wake(rows, next, name); // saga-lock/wake-next
  if (behind !== undefined) rows.put(dueRow(COMMON, soonTime(nowMs), "locks", next), ""); // saga-lock/ended-run
}

/** saga-lock/deadlock-victim. Returns undefined if the run is in no deadlock. */
async function wakeVictim(rows: SharedRows, owner: string): Promise<string | undefined> {
  const greatest = (await cycleFrom(rows, owner, owner, new Set()))?.reduce((a, b) => (a > b ? a : b));
  if (greatest !== undefined) await wake(rows, greatest);
  return greatest;
}

/** Wakes the evicted runs of this owner that wait for one lock, or for any. */
async function wake(rows: SharedRows, owner: string, name?: string): Promise<void> {
  const prefix = name === undefined ? `evicted/${owner}/` : `evicted/${owner}/${name}/`;
  for (const [row, cause] of await rows.scan(prefix, EVICTED_MAX)) {
    const rest = row.slice(prefix.length);
    rows.delete(row);
    rows.put(wakeRow(name === undefined ? firstAndRest(rest)[1] : rest, row + cause, 0), "");
  }
}

/** Returns the keys of the steps that request or hold the lock. */
async function stepsOf(
  rows: SharedRows,
  owner: string,
  name: string,
  emit: (event: SagaEvent) => void,
): Promise<readonly string[]> {
  const stored = parseStored<readonly string[]>((await rows.get(requestRow(owner, name))) ?? "[]", arrayOf(isString));
  if (stored !== undefined) return stored;
  emit({ type: "journal-corrupt", message: `the steps of the run ${owner} that request the lock ${name}` });
  return ["#unknown"]; // saga-lock/shared-wait: the run keeps the lock until it ends
}

/** Returns the runs that wait for a lock of this run: the first ones, for its first locks. */
export async function waitersFor(rows: SharedRows, run: string): Promise<readonly string[]> {
  const names = await scanKeys(rows, `owner/${run}/`, NAMES_PAGE);
  const queues = await Promise.all(names.map((name) => headOf(rows, waitQueueOf(name), WAITERS_MAX)));
  return queues.flatMap(([holder, ...waiters]) => (holder === run ? waiters : []));
}

/** Returns the holders of the locks that the run waits for. */
async function blockersOf(rows: SharedRows, run: string): Promise<ReadonlySet<string>> {
  const prefix = `owner/${run}/`;
  const holders = new Set<string>();
  let names: readonly string[] = [];
  do {
    names = (await rows.scan(prefix, NAMES_PAGE, names.at(-1))).map(([key]) => key.slice(prefix.length));
    const heads = await Promise.all(names.map((name) => headOf(rows, waitQueueOf(name), 1)));
    for (const holder of heads.flat()) if (holder !== run) holders.add(holder);
  } while (names.length === NAMES_PAGE);
  return holders;
}

/** Returns the wait-for path from `run` back to `owner`: each run waits for the next. */
async function cycleFrom(
  rows: SharedRows,
  run: string,
  owner: string,
  seen: Set<string>,
): Promise<readonly string[] | undefined> {
  if (seen.has(run) || seen.size >= SEARCH_MAX) return undefined;
  seen.add(run);
  for (const holder of await blockersOf(rows, run)) {
    if (holder === owner) return [run];
    const rest = await cycleFrom(rows, holder, owner, seen);
    if (rest !== undefined) return [run, ...rest];
  }
  return undefined;
}
