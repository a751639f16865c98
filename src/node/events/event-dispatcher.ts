/**
 * Delivers the events of all subscriptions, on the leader of the meta group (design/sagas.md#events). Leadership only
 * avoids duplicate work: a deposed leader that continues starts no run twice (event-run/exactly-once).
 *
 * event-dispatch/isolated. Each subscription has its own log and its own task, so one that fails or hangs delays no
 *     other. Its backlog is bounded by the limit of its log.
 * event-dispatch/check-after-read. The owner is checked after each page is read. So it gets no change that has
 *     committed after a revocation.
 * event-dispatch/no-webhook-in-branch. A branch has the webhooks of its parent, and discards their events.
 */
import { AssertionError } from "../../base/assert.ts";
import { AlthingError, hasCode, messageOf } from "../../base/errors.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { LogPage } from "../../database/changes/change-logs.ts";
import { BackgroundTask, type StepResult, type TaskPorts } from "../../ports/background-task.ts";
import { sleep } from "../../ports/clock.ts";
import { decodeTableChanges, type TableChanges, type WrittenTable } from "../../sql/contract/table-changes.ts";
import { EventRuns, type EventRunsOptions } from "./event-runs.ts";
import type { SagaSubscription, Subscription } from "./subscription-rows.ts";
import { CHANGED_ENTRY, isEnded, type Subscriptions } from "./subscriptions.ts";
import { callWebhook, type WebhookCallsOptions } from "./webhook-calls.ts";

export interface EventDispatcherOptions
  extends Omit<EventRunsOptions, "ports">,
    Pick<WebhookCallsOptions, "outbound" | "bodyOf"> {
  readonly ports: EventRunsOptions["ports"] & TaskPorts & Pick<WebhookCallsOptions, "clock">;
  readonly subscriptions: Subscriptions;
  /** Default false. */
  readonly isBranch?: boolean;
  /** Fails if the user has lost a permission, or may not read the entries of `written` (event-access/current-owner). */
  readonly checkOwner: (subscription: SagaSubscription, written: readonly WrittenTable[]) => Promise<void>;
  readonly directory: Pick<Directory, "get" | "onChange">;
  /** While it is false there are no subscriptions, and a read would create the keyspace. */
  readonly hasKeyspace: () => boolean;
  readonly meta: {
    readonly nodeId: number;
    readonly leader: number | undefined;
    onChange(listener: () => void): () => void;
  };
}

export type DeliveryCounts = Record<Subscription["type"], { delivered: number; failures: number }>;

interface Delivery {
  subscription: Subscription;
  /** As in the subscription's row. */
  failure: string | undefined;
  isDrained: boolean;
  /** Whether a webhook has accepted an event in the current step. */
  hasSent?: boolean;
  /** The monotonic time from which the owner's permissions are checked even if there are no events. */
  recheckMs: number;
  /** Whether the last check has succeeded. */
  isAllowed: boolean;
  readonly task: BackgroundTask;
}

/** Finds the subscriptions whose hint was lost, such as those of a restored cluster. */
const SCAN_MS = 60_000;
/** After a crash, at most this many events are sent to a webhook again. */
const PAGE_ENTRIES = 200;
/** How often the owner is checked while nothing is delivered. */
const RECHECK_MS = 2_000;

export class EventDispatcher {
  readonly counts: DeliveryCounts = { saga: { delivered: 0, failures: 0 }, webhook: { delivered: 0, failures: 0 } };
  readonly #options: EventDispatcherOptions;
  readonly #runs: EventRuns;
  readonly #task: BackgroundTask;
  /** By log. */
  readonly #deliveries = new Map<string, Delivery>();
  readonly #stops: readonly (() => void)[];
  #seen = 0;

  constructor(options: EventDispatcherOptions) {
    const { ports, directory, meta } = options;
    this.#options = options;
    this.#runs = new EventRuns(options);
    this.#task = new BackgroundTask(ports, {
      name: "event-dispatch",
      step: () => this.#scan(),
      intervalMs: SCAN_MS,
      backlog: () => [...this.#deliveries.values()].filter(({ isDrained }) => !isDrained).length,
    });
    const onChange = (): void => {
      const version = this.#isLeader ? (directory.get(CHANGED_ENTRY)?.version ?? 0) : 0;
      if (version !== this.#seen) this.#task.wake();
      this.#seen = version;
    };
    this.#stops = [directory.onChange(onChange), meta.onChange(onChange)];
    onChange();
    if (options.isBranch === true) this.#task.wake(); // it has inherited subscriptions
  }

  /** The names of the subscriptions whose last delivery or check of the owner by this node has failed. */
  get failing(): readonly string[] {
    return [...this.#deliveries.values()].flatMap((it) => (it.failure === undefined ? [] : [it.subscription.name]));
  }

  /** Does not wait for running transactions. The next leader continues after what they have committed. */
  close(): void {
    for (const stop of this.#stops) stop();
    this.#task.stop();
    for (const { task } of this.#deliveries.values()) task.stop();
  }

  get #isLeader(): boolean {
    return this.#options.meta.leader === this.#options.meta.nodeId;
  }

  async #scan(): Promise<StepResult> {
    const { subscriptions, hasKeyspace } = this.#options;
    const all = this.#isLeader && hasKeyspace() ? await subscriptions.all() : [];
    if (this.#task.signal.aborted) return "done";
    const logs = new Set(all.map(({ log }) => log));
    for (const [log, { task }] of this.#deliveries) {
      if (logs.has(log)) continue;
      task.stop();
      this.#deliveries.delete(log);
    }
    for (const subscription of all) {
      const delivery = this.#deliveries.get(subscription.log) ?? this.#open(subscription);
      delivery.subscription = subscription;
      delivery.task.wake(); // a webhook may have a new URL
    }
    if (this.#isLeader && hasKeyspace()) await subscriptions.sealTokens();
    for (const subscription of all) {
      if (subscription.type !== "webhook" || !(await subscriptions.isOrphan(subscription))) continue;
      if (!(await subscriptions.hasBacklog(subscription))) await subscriptions.removeOrphan(subscription);
    }
    return "idle";
  }

  /** event-dispatch/isolated. The task is not listed, because there may be a thousand. */
  #open(subscription: Subscription): Delivery {
    const { clock, observer } = this.#options.ports;
    const step = (signal: AbortSignal): Promise<StepResult> => this.#step(delivery, signal);
    const task = new BackgroundTask({ clock, observer }, { name: `event-dispatch ${subscription.name}`, step });
    const delivery: Delivery = {
      subscription,
      failure: subscription.failure,
      isDrained: false,
      recheckMs: 0,
      isAllowed: false,
      task,
    };
    this.#deliveries.set(subscription.log, delivery);
    return delivery;
  }

  async #step(delivery: Delivery, signal: AbortSignal): Promise<StepResult> {
    const { logs } = this.#options;
    const { log, type } = delivery.subscription;
    delivery.hasSent = false;
    try {
      const page = await logs.read(log, { entriesMax: PAGE_ENTRIES });
      delivery.isDrained = page.entries.length === 0;
      if (!delivery.isDrained) await this.#deliver(delivery, page, signal);
      if (!delivery.isDrained || (await this.#checkIdle(delivery))) await this.#setFailure(delivery, undefined);
      if (delivery.isDrained) await logs.wait(log, page, signal);
      return "busy";
    } catch (error) {
      if (isEnded(error) && (await logs.status(log))?.isInvalid !== false) return "done";
      if (signal.aborted) throw error;
      this.counts[type].failures++;
      // Otherwise occasional failures would lengthen the backoff for as long as there is a backlog.
      if (delivery.hasSent && hasCode(error, "UNREACHABLE")) return "busy";
      await this.#setFailure(delivery, messageOf(error));
      // An administrator can write the rows of subscriptions and logs.
      if (error instanceof SyntaxError || error instanceof TypeError)
        throw new AlthingError("DATA_CORRUPT", `Cannot deliver an event: ${error.message}`, { cause: error });
      throw error;
    }
  }

  async #deliver(delivery: Delivery, page: LogPage, signal: AbortSignal): Promise<void> {
    const { ports, subscriptions } = this.#options;
    const { clock } = ports;
    // subscription/from-now-on: the page may have events of a declaration that no scan has found yet.
    const now = await subscriptions.get(delivery.subscription.name);
    if (now?.log === delivery.subscription.log) delivery.subscription = now;
    const { subscription } = delivery;
    if (subscription.type === "webhook") {
      // event-dispatch/no-webhook-in-branch
      if (this.#options.isBranch === true) return await this.#options.logs.advance(subscription.log, page.end);
      const calls = { ...this.#options, clock, webhook: (name: string) => subscriptions.webhook(name) };
      await callWebhook(calls, subscription, page, {
        signal,
        onSent: () => {
          this.counts.webhook.delivered++;
          delivery.hasSent = true;
        },
      });
      return;
    }
    const beganMs = clock.monotonicMs();
    const decoded = "table" in subscription.source ? page.entries.map(({ bytes }) => decodeTableChanges(bytes)) : [];
    await this.#checkOwner(delivery, writtenTables(decoded)); // event-dispatch/check-after-read
    const started = await this.#runs.start(subscription, page, decoded);
    this.counts.saga.delivered += started;
    const nextMs = beganMs + (1_000 * started) / subscription.source.maxRunsPerSecond;
    while (nextMs - clock.monotonicMs() > RECHECK_MS) {
      await sleep(clock, RECHECK_MS, signal);
      await this.#checkOwner(delivery, []);
    }
    const earlyMs = nextMs - clock.monotonicMs();
    if (earlyMs > 0) await sleep(clock, earlyMs, signal);
  }

  async #checkOwner(delivery: Delivery, written: readonly WrittenTable[]): Promise<void> {
    const { subscription } = delivery;
    const { ports, checkOwner } = this.#options;
    if (subscription.type !== "saga") return;
    const beganMs = ports.clock.monotonicMs();
    [delivery.isAllowed, delivery.recheckMs] = [false, 0];
    await checkOwner(subscription, written);
    [delivery.isAllowed, delivery.recheckMs] = [true, beganMs + RECHECK_MS];
  }

  /**
   * Only for the state of the subscription, so only a denial fails. The next event is checked regardless. Returns false
   * if nothing new is known about the owner, and the state must not change.
   */
  async #checkIdle(delivery: Delivery): Promise<boolean> {
    const beganMs = this.#options.ports.clock.monotonicMs();
    if (delivery.subscription.type !== "saga") return true;
    if (beganMs < delivery.recheckMs) return delivery.isAllowed;
    await this.#checkOwner(delivery, []).catch((error: unknown) => {
      if (hasCode(error, "ACCESS_DENIED") || error instanceof AssertionError) throw error;
      delivery.recheckMs = beganMs + RECHECK_MS;
    });
    return delivery.isAllowed;
  }

  async #setFailure(delivery: Delivery, failure: string | undefined): Promise<void> {
    if (delivery.failure === failure) return;
    await this.#options.subscriptions.setFailure(delivery.subscription, failure);
    delivery.failure = failure;
  }
}

/** The distinct tables of a page's entries. */
function writtenTables(entries: readonly TableChanges[]): readonly WrittenTable[] {
  const tables = new Map<string, WrittenTable>();
  for (const { table } of entries) {
    const { oid, name, hasRowSecurity } = table;
    tables.set(`${oid} ${hasRowSecurity}`, { oid, name, hasRowSecurity });
  }
  return [...tables.values()];
}
