/** The journal in memory: for tests of sagas. Several engines can share it, as processes share a database. */

import { compareBytes, utf8 } from "../../base/bytes.ts";
import { timerRow } from "../admission/due-list.ts";
import { TIME_MS_MAX } from "../admission/start-options.ts";
import { enter, needsAdmission } from "../engine/queue-slots.ts";
import type {
  Admission,
  ClaimedRun,
  InboxMessage,
  Journal,
  JournalChange,
  PollResult,
  Purge,
  Resumption,
  RunHeader,
  RunState,
  RunView,
  Served,
  Waiting,
} from "../journal.ts";
import { isDecision } from "../run/approval.ts";
import type { SharedRows } from "../shared-rows.ts";
import { type StoredUpdate, slotChanges, slotsOf, type UpdatesQuery } from "../updates.ts";
import { inboxFullError, inboxLimitFor, isFull } from "./inbox-limit.ts";
import {
  admittedState,
  awake,
  becomesFree,
  begun,
  checkResumable,
  CLAIMED_CHARS_MAX,
  decidedError,
  descendantIds,
  endedError,
  hasEnded,
  isClaimable,
  PAYLOAD_CHARS_MAX,
  released,
  resumedState,
  runEndedError,
  signalNames,
  unknownRunError,
} from "./journal-rules.ts";
import { endUnstarted, mayBeUnstarted } from "./unstarted-runs.ts";

interface StoredRun {
  readonly header: RunHeader;
  state: RunState;
  /** By the number of the first entry. */
  readonly entries: Map<number, string>;
  readonly inbox: Map<string, InboxMessage>;
  /** By slot. */
  readonly updates: Map<number, StoredUpdate>;
  isSignaled: boolean;
  endedMs: number | undefined;
  expiresMs?: number | undefined;
}

interface StoredWorker {
  readonly served: readonly Served[];
  beat: number;
  isEnded: boolean;
  hasCrashed?: boolean;
}

export class MemoryJournal implements Journal {
  readonly payloadMax: number;
  readonly #runs = new Map<string, StoredRun>();
  readonly #workers = new Map<string, StoredWorker>();
  #shared: ReadonlyMap<string, string> = new Map();
  /** The last transaction on shared rows. They run serially. */
  #sharing: Promise<unknown> = Promise.resolve();

  constructor(payloadMax: number = PAYLOAD_CHARS_MAX) {
    this.payloadMax = payloadMax;
  }

  async join(worker: string, served: readonly Served[] = []): Promise<void> {
    this.#workers.set(worker, { served, beat: 0, isEnded: false });
    await Promise.resolve();
  }

  async deployed(): Promise<readonly Served[]> {
    await Promise.resolve();
    return [...this.#workers.values()].flatMap(({ served, isEnded }) => (isEnded ? [] : served));
  }

  async waiting(): Promise<readonly Waiting[]> {
    await Promise.resolve();
    const free = [...this.#runs.values()].filter(({ state }) => isClaimable(state, "")).map(({ header }) => header);
    const byVersion = Map.groupBy(free, ({ saga, version }) => `${saga}/${version}`);
    return [...byVersion.values()].flatMap((runs) => runs.slice(0, 1));
  }

  async beat(worker: string, beat: number): Promise<void> {
    await Promise.resolve();
    this.#live(worker).beat = beat;
  }

  async poll(worker: string, served: readonly Served[], limit: number): Promise<PollResult> {
    await Promise.resolve();
    const runs = [...this.#runs.values()];
    const isServed = ({ saga, version }: RunHeader): boolean =>
      served.some((one) => one.saga === saga && one.version === version);
    return {
      workers: [...this.#workers].map(([id, { beat, isEnded }]) => ({ id, beat, isEnded })),
      signaled: idsOf(runs.filter(({ state, isSignaled }) => state.owner === worker && isSignaled)).slice(0, limit),
      free: idsOf(runs.filter(({ header, state }) => isClaimable(state, "") && isServed(header))).slice(0, limit),
    };
  }

  async end(worker: string, beat?: number): Promise<boolean> {
    await Promise.resolve();
    const found = this.#workers.get(worker);
    if (found === undefined || found.isEnded) return true;
    found.isEnded = beat === undefined || beat === found.beat;
    found.hasCrashed = beat !== undefined;
    return found.isEnded;
  }

  async release(worker: string, limit: number): Promise<boolean> {
    await Promise.resolve();
    if (this.#workers.get(worker)?.isEnded === false) return true;
    const owned = [...this.#runs.values()].filter(({ state }) => state.owner === worker).slice(0, limit);
    for (const run of owned) run.state = released(run.state, this.#workers.get(worker)?.hasCrashed === true);
    if (owned.length === limit) return false;
    this.#workers.delete(worker);
    return true;
  }

  async claim(
    worker: string,
    runs: readonly string[],
    charsMax: number = CLAIMED_CHARS_MAX,
  ): Promise<readonly ClaimedRun[]> {
    await Promise.resolve();
    this.#live(worker);
    let chars = 0;
    return runs.flatMap((id) => {
      const run = this.#runs.get(id);
      if (run === undefined || !isClaimable(run.state, worker) || chars >= charsMax) return [];
      run.state = { ...run.state, owner: worker };
      const entries = entriesOf(run);
      for (const text of entries) chars += text.length;
      return [{ ...viewOf(run), entries, messages: [...run.inbox.values()] }];
    });
  }

  async write(worker: string, changes: readonly JournalChange[]): Promise<readonly string[]> {
    const write = (rows?: SharedRows): Promise<readonly string[]> => {
      this.#live(worker);
      return Promise.resolve(changes.filter((change) => !this.#change(worker, change, rows)).map(({ id }) => id));
    };
    if (changes.some(({ writes, eviction }) => (writes ?? eviction) !== undefined)) return await this.share(write);
    await Promise.resolve();
    return await write();
  }

  #change(worker: string, change: JournalChange, rows: SharedRows | undefined): boolean {
    const { id, header, from, entries, received, status, updates = [], endedMs, releases } = change;
    const other = this.#runs.get(id);
    if (header !== undefined && other !== undefined && other.header.seed !== header.seed) return false;
    if (header !== undefined && other === undefined) this.#add(header, { ...begun, owner: worker });
    const run = this.#runs.get(id);
    for (const message of received) run?.inbox.delete(message);
    if (run === undefined || run.state.owner !== worker) return true; // a retried write
    if (entries !== "") run.entries.set(from, entries);
    for (const [slot, update] of slotChanges(updates)) {
      if (update === undefined) run.updates.delete(slot);
      else run.updates.set(slot, update);
    }
    run.endedMs ??= endedMs;
    run.expiresMs ??= change.expiresMs;
    if (status !== undefined) run.state = { ...status, owner: releases ? "" : worker };
    for (const { key, value } of change.writes ?? []) {
      if (value === undefined) rows?.delete(key);
      else rows?.put(key, value);
    }
    const { eviction } = change;
    // saga-journal/wake
    if (eviction === undefined || [...run.inbox.keys()].some((message) => !eviction.seen.includes(message)))
      return true;
    run.state = { ...run.state, wakeMs: eviction.wakeMs };
    if (eviction.wakeMs < TIME_MS_MAX) rows?.put(timerRow(id, eviction.wakeMs), "");
    return true;
  }

  async create(header: RunHeader): Promise<boolean> {
    const create = async (rows?: SharedRows): Promise<boolean> => {
      const other = this.#runs.get(header.id);
      if (other !== undefined) return other.header.seed === header.seed;
      // The id is taken first, because a worker may write it meanwhile.
      this.#add(header, { ...begun, status: rows === undefined ? "running" : "queued", owner: "" });
      if (rows !== undefined) this.#run(header.id).state = { ...(await enter(rows, header)), owner: "" };
      return true;
    };
    await Promise.resolve();
    return await (needsAdmission(header) ? this.share(create) : create());
  }

  async send(run: string, message: InboxMessage): Promise<void> {
    await Promise.resolve();
    const found = this.#run(run);
    if (hasEnded(found.state.status)) {
      if (message.type === "cancel" && found.inbox.has(message.id)) return;
      throw runEndedError(run, found.state.status);
    }
    const pending = found.inbox.get(message.id);
    if (pending === undefined) checkInbox(run, found.inbox, message);
    if (pending === undefined) found.inbox.set(message.id, message);
    else if (isDecision(message.id) && (pending.sentMs !== message.sentMs || pending.data !== message.data))
      throw decidedError(run, message.name);
    found.isSignaled = true;
    if (message.type === "cancel" && isUnstarted(found)) return await this.#endUnstarted(found, message);
    const { wakeMs } = found.state;
    if (wakeMs === undefined) return;
    found.state = awake(found.state);
    await this.share((rows) => Promise.resolve(rows.delete(timerRow(run, wakeMs))));
  }

  /** saga-journal/cancel-unstarted */
  async #endUnstarted(run: StoredRun, { name, sentMs }: InboxMessage): Promise<void> {
    await this.share(async (rows) => {
      if (!isUnstarted(run)) return;
      const view = viewOf(run);
      run.state = { ...run.state, status: "queued" }; // a claim does not wait for this transaction
      const { state, entries, endedMs } = await endUnstarted(rows, view, name, sentMs);
      run.state = state;
      run.entries.set(0, entries);
      run.endedMs = endedMs;
    });
  }

  async inbox(worker: string, run: string): Promise<readonly InboxMessage[]> {
    await Promise.resolve();
    const found = this.#run(run);
    if (found.state.owner === worker) found.isSignaled = false;
    return [...found.inbox.values()];
  }

  async pendingSignals(run: string): Promise<readonly string[]> {
    await Promise.resolve();
    return signalNames([...(this.#runs.get(run)?.inbox.values() ?? [])]);
  }

  async views(runs: readonly string[]): Promise<readonly (RunView | undefined)[]> {
    await Promise.resolve();
    return runs.map((id) => {
      const run = this.#runs.get(id);
      return run === undefined ? undefined : viewOf(run);
    });
  }

  async entries(run: string): Promise<readonly string[]> {
    await Promise.resolve();
    const found = this.#runs.get(run);
    return found === undefined ? [] : entriesOf(found);
  }

  async updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]> {
    await Promise.resolve();
    const { from, to, limit } = slotsOf(query);
    const found = [...(this.#runs.get(run)?.updates ?? [])].filter(([slot]) => slot >= from && slot < to);
    return found.slice(0, limit).map(([, update]) => update);
  }

  async share<T>(work: (rows: SharedRows) => Promise<T>): Promise<T> {
    const before = this.#sharing;
    const transaction = async (): Promise<T> => {
      await before;
      const rows = new Map(this.#shared);
      const result = await work(sharedRows(rows));
      this.#shared = rows;
      return result;
    };
    const result = transaction();
    this.#sharing = result.catch(() => undefined);
    return await result;
  }

  async admit(work: (rows: SharedRows) => Promise<Admission>): Promise<void> {
    await this.share(async (rows) => {
      const { begun: queued = [], woken = [], nowMs } = await work(rows);
      for (const [index, id] of [...queued, ...woken].entries()) {
        const run = this.#runs.get(id);
        if (run !== undefined) run.state = admittedState(run.state, index < queued.length, nowMs) ?? run.state;
      }
    });
  }

  async trim(run: string, before: number): Promise<void> {
    await Promise.resolve();
    const { entries } = this.#run(run);
    const old = [...entries.keys()].filter((number) => number <= before).sort((a, b) => a - b);
    for (const number of old.slice(0, -1)) entries.delete(number); // the last one may contain the checkpoint
  }

  async purge(purge: Purge, limit: number): Promise<boolean> {
    const isDue = ({ endedMs = Infinity, expiresMs }: StoredRun): boolean =>
      expiresMs === undefined ? endedMs < purge.endedMs : expiresMs < purge.nowMs;
    const due = [...this.#runs.values()].filter(isDue).reverse().slice(0, limit); // children were added later
    const kept = await Promise.all(
      due.map(({ header, expiresMs }) => purge.keepsUntil({ ...header, hasExpiry: expiresMs !== undefined })),
    );
    for (const [index, run] of due.entries()) {
      const { id } = run.header;
      if (this.#runs.get(id) !== run) continue;
      const { from } = descendantIds(id);
      const hasChildren = [...this.#runs.keys()].some((other) => other.startsWith(from)); // saga-journal/children-first
      run.expiresMs = kept[index] ?? (hasChildren ? purge.recheckMs : undefined);
      if (run.expiresMs === undefined) this.#runs.delete(id);
    }
    return due.length === limit;
  }

  async resume(run: string, decide: Resumption = becomesFree): Promise<void> {
    const found = this.#run(run);
    await this.share(async (rows) => {
      checkResumable(run, found.state);
      found.state = resumedState(found.state, await decide(rows, found.state.status, found.header));
    });
  }

  async list({ from, limit }: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]> {
    await Promise.resolve();
    const ids = [...this.#runs.keys()].sort().filter((id) => from === undefined || id > from);
    return ids.slice(0, limit).map((id) => viewOf(this.#run(id)));
  }

  #add(header: RunHeader, state: RunState): void {
    this.#runs.set(header.id, {
      header,
      state,
      entries: new Map(),
      inbox: new Map(),
      updates: new Map(),
      isSignaled: false,
      endedMs: undefined,
    });
  }

  #run(id: string): StoredRun {
    const run = this.#runs.get(id);
    if (run === undefined) throw unknownRunError(id);
    return run;
  }

  #live(worker: string): StoredWorker {
    const found = this.#workers.get(worker);
    if (found === undefined || found.isEnded) throw endedError();
    return found;
  }
}

const sharedRows = (rows: Map<string, string>): SharedRows => ({
  get: (key) => Promise.resolve(rows.get(key)),
  put: (key, value) => void rows.set(key, value),
  delete: (key) => void rows.delete(key),
  scan: (prefix, limit, after) => {
    const isAfter = (key: string): boolean => after === undefined || compareBytes(utf8(key), utf8(prefix + after)) > 0;
    const found = [...rows].filter(([key]) => key.startsWith(prefix) && isAfter(key));
    return Promise.resolve(found.sort(([a], [b]) => compareBytes(utf8(a), utf8(b))).slice(0, limit));
  },
});

/** saga-inbox/bounded */
function checkInbox(run: string, inbox: StoredRun["inbox"], message: InboxMessage): void {
  const limit = inboxLimitFor(message);
  let chars = 0;
  for (const { name, data = "" } of inbox.values()) chars += name.length + data.length;
  if (limit !== undefined && isFull({ count: inbox.size, chars }, limit)) throw inboxFullError(run, limit);
}

const isUnstarted = ({ state, entries }: StoredRun): boolean => mayBeUnstarted(state) && entries.size === 0;
const viewOf = ({ header, state }: StoredRun): RunView => ({ ...header, ...state });
const idsOf = (runs: readonly StoredRun[]): readonly string[] => runs.map(({ header }) => header.id);
const entriesOf = ({ entries }: StoredRun): readonly string[] =>
  [...entries].sort(([a], [b]) => a - b).map(([, text]) => text);
