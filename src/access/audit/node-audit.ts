/**
 * The audit log of one node (design/security.md#the-audit-log). It is on the node's own disk, so it works without a
 * quorum, and clients without credentials cause no replicated writes.
 * Owns    which chain an event belongs to, the queues of unwritten entries, and the counters.
 * Leaves  files to `audit-chain.ts`, repetitions to `event-aggregator.ts`, the rate limit to `login-limiter.ts`.
 *
 * audit/separate-chains. Each chain has its own size limit and queue. Anonymous clients reach only the chain
 *     `failures`, and only privileged users reach `changes` and `actions`. So neither can displace those records.
 * audit/counted-loss. While the disk rejects writes, entries wait in a bounded queue. The number of events beyond it is
 *     recorded when writes succeed again.
 */
import { AlthingError } from "../../base/errors.ts";
import { networkOf } from "../../base/ip-network.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Disk } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { ANONYMOUS } from "../principal.ts";
import { AuditChain, type ChainReport, SEGMENTS_MAX } from "./audit-chain.ts";
import type { Audit, AuditCategory, AuditEvent, AuditOutcome, LoginAttempt, LoginGuard } from "./audit-log.ts";
import { type AuditEntry, type AuditRecord, entryOf, truncated } from "./audit-record.ts";
import { type AggregatorLimits, EventAggregator } from "./event-aggregator.ts";
import { LoginLimiter } from "./login-limiter.ts";

const chainNames = [
  "changes",
  "credentials",
  "actions",
  "activity",
  "objects",
  "logins",
  "denials",
  "failures",
] as const;
export type ChainName = (typeof chainNames)[number];

export interface AuditPorts extends TaskPorts {
  readonly clock: Clock;
  readonly disk: Disk;
  readonly kernels: Pick<Kernels, "sha256">;
}

export interface AuditLimits {
  /** As in `Limits`. */
  readonly auditBytesMax: number;
  readonly loginFailuresMax: number;
  readonly diskReserveBytes: number;
  /** The unwritten entries of one chain. Default 10,000. */
  readonly queuedMax?: number;
}

export interface AuditQuery {
  /** Milliseconds since 1970. `sinceMs` is inclusive, and `untilMs` is exclusive. */
  readonly sinceMs?: number | undefined;
  readonly untilMs?: number | undefined;
  /** Matches the user who acted, and the name in a failed login. */
  readonly user?: string | undefined;
  readonly category?: AuditCategory | undefined;
  readonly outcome?: AuditOutcome | undefined;
  readonly limit: number;
}

export interface ChainRecord extends AuditRecord {
  readonly chain: string;
}

export interface AuditCounts {
  /** Events by `category outcome`, including those that were aggregated. */
  readonly events: Map<string, number>;
  /** By `protocol method outcome`. The outcome is `success`, `failure` or `throttled`. */
  readonly logins: Map<string, number>;
  /** Denied requests by their action, such as `etcd.write`. */
  readonly denials: Map<string, number>;
  dropped: number;
}

interface Stream {
  readonly name: ChainName;
  readonly chain: AuditChain;
  readonly queue: AuditEntry[];
  dropped: number;
}

const QUEUED_MAX = 10_000;
const LIMITER_ENTRIES_MAX = 20_000;
const FAILURE_LIMITS: AggregatorLimits = { windowMs: 60_000, eventsMax: 200, sourceEventsMax: 20 };
/** Clients of HTTP authenticate every request, so their window is longer. */
const LOGIN_LIMITS: AggregatorLimits = { windowMs: 600_000, eventsMax: 10_000, sourceEventsMax: 1_000 };

/** A successful login, with its key in the aggregator and its counter. */
type LoginNames = LoginAttempt & { readonly user: string; readonly key: string; readonly counter: string };

const counterOf = ({ protocol, method }: LoginAttempt, outcome: string): string => `${protocol} ${method} ${outcome}`;

/** Touches the disk only when it has something to record, or is read. */
export class NodeAudit implements Audit {
  readonly counts: AuditCounts = { events: new Map(), logins: new Map(), denials: new Map(), dropped: 0 };
  readonly logins: LoginGuard = {
    check: (attempt) => this.#admit(attempt, undefined),
    succeeded: (attempt, user) => this.#loginSucceeded(attempt, user),
    failed: (attempt, reason) => this.#loginFailed(attempt, reason),
  };
  readonly #ports: AuditPorts;
  readonly #queuedMax: number;
  readonly #streams: Readonly<Record<ChainName, Stream>>;
  readonly #aggregators: Readonly<Record<"logins" | "denials" | "failures", EventAggregator>>;
  readonly #limiter: LoginLimiter;
  readonly #task: BackgroundTask;
  #lastLogin: LoginNames | undefined;
  #isClosed = false;

  constructor(ports: AuditPorts, limits: AuditLimits) {
    const { clock, disk, kernels } = ports;
    this.#ports = ports;
    this.#queuedMax = limits.queuedMax ?? QUEUED_MAX;
    const segmentBytes = Math.ceil(limits.auditBytesMax / (chainNames.length * SEGMENTS_MAX));
    const pause = (): Promise<void> => new Promise((resolve) => clock.laterIteration(resolve));
    // Half of the reserve: a node with a full disk still executes deletions and revocations.
    const common = { disk, kernels, segmentBytes, pause, reserveBytes: limits.diskReserveBytes / 2 };
    const stream = (name: ChainName): Stream => ({
      ...{ name, queue: [], dropped: 0 },
      chain: new AuditChain({ name, ...common }),
    });
    this.#streams = {
      ...{ changes: stream("changes"), actions: stream("actions"), logins: stream("logins") },
      ...{ credentials: stream("credentials"), activity: stream("activity"), objects: stream("objects") },
      ...{ denials: stream("denials"), failures: stream("failures") },
    };
    const aggregator = (name: ChainName, bounds: AggregatorLimits): EventAggregator =>
      new EventAggregator(clock, bounds, (event, count) => this.#enqueue(name, event, count));
    this.#aggregators = {
      logins: aggregator("logins", LOGIN_LIMITS),
      denials: aggregator("denials", FAILURE_LIMITS),
      failures: aggregator("failures", FAILURE_LIMITS),
    };
    this.#limiter = new LoginLimiter(clock, { failuresMax: limits.loginFailuresMax, entriesMax: LIMITER_ENTRIES_MAX });
    this.#task = new BackgroundTask(ports, {
      name: "audit-log",
      step: () => this.#writeQueued(),
      backlog: () => Object.values(this.#streams).reduce((sum, { queue }) => sum + queue.length, 0),
    });
  }

  record(event: AuditEvent): void {
    if (this.#isClosed) return;
    const { action, outcome, user, address = "", target = "", details } = event;
    increment(this.counts.events, `${event.category} ${outcome}`);
    if (event.category === "access") increment(this.counts.denials, action);
    const name = chainOf(event);
    if (name !== "logins" && name !== "denials" && name !== "failures") return this.#enqueue(name, event, 1);
    const key = JSON.stringify([action, outcome, user, address, truncated(target), details?.["reason"]]);
    this.#aggregators[name].add(key, name === "failures" ? networkOf(address) : (user ?? ""), event);
  }

  /** Returns the newest matching records, newest first, after the write in progress. */
  async list(query: AuditQuery): Promise<readonly ChainRecord[]> {
    await this.#task.settled();
    const found: ChainRecord[] = [];
    for (const { name, chain } of Object.values(this.#streams)) {
      let count = 0;
      for await (const record of chain.newestFirst()) {
        if (!matches(record, query)) continue;
        found.push({ ...record, chain: name });
        if (++count >= query.limit) break;
      }
    }
    return found.sort((a, b) => b.atMs - a.atMs).slice(0, query.limit);
  }

  /** As `AuditChain.verify`, for each chain. */
  async verify(expected?: string): Promise<readonly ChainReport[]> {
    await this.#task.settled();
    const reports: ChainReport[] = [];
    for (const { chain } of Object.values(this.#streams)) reports.push(await chain.verify(expected));
    return reports;
  }

  /** Writes the pending counts and entries, unless the disk rejects them. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#task.close();
    for (const aggregator of Object.values(this.#aggregators)) aggregator.flush();
    try {
      while ((await this.#writeQueued()) === "busy");
    } catch (error) {
      if (!(error instanceof AlthingError)) throw error;
      this.#ports.observer.observe({ type: "audit-records-lost", level: "warn", why: error.message });
    }
  }

  #loginSucceeded(attempt: LoginAttempt, user: string): void {
    this.#admit(attempt, true);
    this.#limiter.succeeded(attempt);
    if (this.#isClosed) return;
    increment(this.counts.events, "login success");
    const { key, counter } = this.#namesOf(attempt, user);
    increment(this.counts.logins, counter);
    if (this.#aggregators.logins.repeat(key)) return;
    this.#aggregators.logins.add(key, user, { ...loginEvent(attempt, "success"), user });
  }

  /** Each signed request is a login, and hashing a new string costs more than comparing its parts. */
  #namesOf(attempt: LoginAttempt, user: string): LoginNames {
    const { protocol, method, name, address } = attempt;
    const last = this.#lastLogin;
    const isSameClient = last?.user === user && last.name === name && last.address === address;
    if (isSameClient && last.protocol === protocol && last.method === method) return last;
    const key = `${protocol} ${method} ${address} ${user} ${name ?? ""}`;
    return (this.#lastLogin = { protocol, method, name, address, user, key, counter: counterOf(attempt, "success") });
  }

  #loginFailed(attempt: LoginAttempt, reason: string): void {
    this.#admit(attempt, false);
    this.#limiter.failed(attempt);
    this.#countLogin(attempt, "failure");
    this.record(loginEvent(attempt, "failure", reason));
  }

  /** login-limit/no-oracle */
  #admit(attempt: LoginAttempt, isValid: boolean | undefined): void {
    const retryAfterMs = Math.ceil(this.#limiter.waitMs(attempt, isValid));
    if (retryAfterMs === 0) return;
    this.#countLogin(attempt, "throttled");
    this.record(loginEvent(attempt, "denied", "too many failed logins"));
    const next = `check the credentials, and retry in ${Math.ceil(retryAfterMs / 1_000)} s`;
    throw new AlthingError("GROUP_OVERLOADED", `Cannot log in: too many logins from this address failed; ${next}`, {
      details: { retryAfterMs },
    });
  }

  #countLogin(attempt: LoginAttempt, outcome: "failure" | "throttled"): void {
    increment(this.counts.logins, counterOf(attempt, outcome));
  }

  #enqueue(name: ChainName, event: AuditEvent, count: number): void {
    const stream = this.#streams[name];
    if (stream.queue.length < this.#queuedMax) stream.queue.push(entryOf(event, this.#ports.clock.wallMs(), count));
    else {
      stream.dropped += count; // audit/counted-loss
      this.counts.dropped += count;
    }
    if (!this.#isClosed) this.#task.wake();
  }

  async #writeQueued(): Promise<StepResult> {
    const { clock, observer } = this.#ports;
    const streams = Object.values(this.#streams);
    for (const stream of streams) {
      const { name, chain, queue } = stream;
      if (queue.length === 0) continue;
      const records = await chain.append(queue.slice());
      queue.splice(0, records.length);
      // The node's log is the copy that operators ship to another machine.
      const level = name === "logins" ? "debug" : "info";
      for (const { details, previous: _, ...record } of records)
        observer.observe({ type: "audit", level, chain: name, ...record, details: JSON.stringify(details) });
      if (stream.dropped > 0) queue.push(entryOf(DROPPED, clock.wallMs(), stream.dropped));
      stream.dropped = 0;
    }
    return streams.some(({ queue }) => queue.length > 0) ? "busy" : "idle";
  }
}

function increment(counts: Map<string, number>, key: string): void {
  counts.set(key, (counts.get(key) ?? 0) + 1);
}

const DROPPED: AuditEvent = {
  ...{ category: "admin", action: "audit.dropped", outcome: "failure" },
  ...{ user: undefined, address: undefined },
};

/** audit/separate-chains */
function chainOf({ category, action, outcome, user, details }: AuditEvent): ChainName {
  // A client can cancel its request after the change is proposed. Among the denials, that record could be suppressed.
  const isChange = outcome === "success" || details?.["mayHaveHappened"] === true;
  const isAnonymous = user === undefined || user === ANONYMOUS.user;
  if (!isChange) return isAnonymous ? "failures" : "denials";
  // A bucket policy can allow these to anonymous clients.
  if (isAnonymous && /^(?:bucket|object)\./.test(action)) return "failures";
  if (action.startsWith("object.")) return "objects"; // one for each public upload
  if (/^(?:token|key)\.|^user\.password$/.test(action)) return "credentials";
  if (/^(?:job|saga|tm|snapshot|bucket)\./.test(action)) return "activity";
  if (category === "permission" || category === "membership") return "changes";
  return category === "admin" ? "actions" : "logins";
}

function loginEvent(attempt: LoginAttempt, outcome: AuditOutcome, reason?: string): AuditEvent {
  const { protocol, method, name, address } = attempt;
  return {
    ...{ category: "login", action: `${protocol}.login`, outcome },
    ...{ user: undefined, address, target: name, details: { method, reason } },
  };
}

function matches(record: AuditRecord, { sinceMs = 0, untilMs, user, category, outcome }: AuditQuery): boolean {
  return (
    record.atMs >= sinceMs &&
    (untilMs === undefined || record.atMs < untilMs) &&
    (user === undefined || record.user === user || (record.category === "login" && record.target === user)) &&
    (category ?? record.category) === record.category &&
    (outcome ?? record.outcome) === record.outcome
  );
}
