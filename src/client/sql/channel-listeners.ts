/**
 * `sql.listen()`: all listeners of a pool share one session, which is replaced after a failure.
 * Source  PostgreSQL's documentation, "LISTEN" (a notification reaches only the sessions that listen at its commit).
 *
 * sql-listen/gaps-are-reported. A listener gets every notification that commits after `listen` has resolved, unless its
 *     session is lost. Then `onReconnect` is called once a new session listens, so that the caller can read the state.
 */
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { notify } from "../../base/notify.ts";
import type { ListenOptions, ChannelListener } from "../../database/sql-api.ts";
import type { Clock, Timer } from "../../ports/clock.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { SqlResponse, SqlService } from "./sql-service.ts";

const ACTION = "listen";
/** A longer name would be truncated, and its notifications would not match it. */
const CHANNEL_BYTES_MAX = 63;
/** A hung node sends no notifications and no error, so the session is probed. */
const PROBE_MS = 10_000;
const RECONNECT_MS = 250;

interface Subscriber extends Pick<ListenOptions, "onError" | "onReconnect"> {
  readonly onNotification: (payload: string) => void;
  state: "starting" | "listening" | "interrupted";
}

interface Session {
  readonly number: number;
  readonly channels: Set<string>;
  probe?: Timer;
}

export class ChannelListeners {
  readonly #service: SqlService;
  readonly #clock: Clock;
  readonly #subscribers = new Map<string, Set<Subscriber>>();
  #session: Session | undefined;
  #lastUpdate: Promise<unknown> = Promise.resolve();
  #reconnect: Timer | undefined;

  constructor(service: SqlService, clock: Clock) {
    this.#service = service;
    this.#clock = clock;
  }

  async listen(
    channel: string,
    onNotification: (payload: string) => void,
    options: ListenOptions,
  ): Promise<ChannelListener> {
    checkArguments(channel, onNotification, options);
    const { signal, onError, onReconnect } = options;
    const subscriber: Subscriber = { onNotification, onError, onReconnect, state: "starting" };
    const close = async (): Promise<void> => {
      signal?.removeEventListener("abort", onAbort);
      const others = this.#subscribers.get(channel);
      if (others?.delete(subscriber) !== true || others.size > 0) return;
      this.#subscribers.delete(channel);
      await this.#update().catch(() => undefined); // a lost session listens to nothing
    };
    const onAbort = (): void => void close();
    try {
      await withDeadline(this.#clock, ACTION, options, () => {
        this.#subscribers.set(channel, (this.#subscribers.get(channel) ?? new Set()).add(subscriber));
        return this.#update();
      });
    } catch (error) {
      void close();
      throw error;
    }
    if (signal?.aborted === true) onAbort();
    else signal?.addEventListener("abort", onAbort, { once: true });
    return { close, [Symbol.asyncDispose]: close };
  }

  /** Makes the session listen to exactly the channels that have subscribers. Updates run one at a time. */
  #update(): Promise<void> {
    const updated = this.#lastUpdate.then(async () => {
      try {
        await this.#apply();
      } catch (error) {
        this.#lose(error);
        throw error;
      }
    });
    this.#lastUpdate = updated.catch(() => undefined);
    return updated;
  }

  async #apply(): Promise<void> {
    if (this.#subscribers.size === 0) return this.#release();
    const session = (this.#session ??= await this.#open());
    for (const channel of session.channels) {
      if (this.#subscribers.has(channel)) continue;
      await this.#run(session, `UNLISTEN ${quoted(channel)}`);
      session.channels.delete(channel);
    }
    for (const [channel, subscribers] of this.#subscribers) {
      if (!session.channels.has(channel)) await this.#run(session, `LISTEN ${quoted(channel)}`);
      if (this.#session !== session) return await this.#apply(); // it was lost meanwhile
      session.channels.add(channel);
      for (const subscriber of subscribers) {
        const hasGap = subscriber.state === "interrupted";
        subscriber.state = "listening";
        if (hasGap) notify(() => subscriber.onReconnect?.()); // sql-listen/gaps-are-reported
      }
    }
  }

  async #open(): Promise<Session> {
    const session: Session = { number: await this.#service.open(), channels: new Set() };
    const lose = (error: unknown): void => (this.#session === session ? this.#lose(error) : undefined);
    const probe = (): void => {
      session.probe = this.#clock.timer(PROBE_MS, () => {
        this.#run(session, "").then(() => this.#session === session && probe(), lose);
      });
    };
    probe();
    this.#receive(session).catch(lose);
    return session;
  }

  async #receive({ number: session }: Session): Promise<never> {
    for (;;) {
      const request = { session, text: "", parameters: undefined, isBackground: true, takesNotifications: true };
      const { notifications = [] } = await this.#service.run(request);
      for (const { channel, payload } of notifications)
        for (const subscriber of this.#subscribers.get(channel) ?? []) notify(() => subscriber.onNotification(payload));
    }
  }

  #run({ number: session }: Session, text: string): Promise<SqlResponse> {
    return withDeadline(this.#clock, ACTION, { timeoutMs: PROBE_MS }, (signal) =>
      this.#service.run({ session, text, parameters: undefined, isBackground: true }, signal),
    );
  }

  #lose(error: unknown): void {
    this.#release();
    if (hasCode(error, "CLOSED")) return this.#subscribers.clear();
    for (const subscriber of [...this.#subscribers.values()].flatMap((subscribers) => [...subscribers])) {
      if (subscriber.state === "starting") continue; // its `listen` fails
      subscriber.state = "interrupted";
      notify(() => subscriber.onError?.(error));
    }
    if (this.#subscribers.size === 0) return;
    this.#reconnect = this.#clock.timer(RECONNECT_MS, () => void this.#update().catch(() => undefined));
  }

  #release(): void {
    const session = this.#session;
    this.#session = undefined;
    this.#reconnect?.cancel();
    session?.probe?.cancel();
    if (session !== undefined) this.#service.close(session.number).catch(() => undefined); // its node may be gone
  }
}

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

function checkArguments(channel: unknown, onNotification: unknown, options: ListenOptions): void {
  checkKnownOptions(ACTION, options, ["onError", "onReconnect", "signal", "timeoutMs"]);
  const invalid = (reason: string): Error => new AlthingError("REQUEST_INVALID", `Cannot ${ACTION}: ${reason}`);
  const isName = typeof channel === "string" && channel !== "" && !channel.includes("\0") && channel.isWellFormed();
  if (!isName || utf8(channel).length > CHANNEL_BYTES_MAX)
    throw invalid(`the channel must be a name of 1 to ${CHANNEL_BYTES_MAX} bytes`);
  if (typeof onNotification !== "function") throw invalid("the second argument must be a function");
  for (const name of ["onError", "onReconnect"] as const)
    if (!["function", "undefined"].includes(typeof options[name])) throw invalid(`${name} must be a function`);
}
