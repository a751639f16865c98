/**
 * One connection of the PostgreSQL protocol: startup, authentication, and its messages in order.
 * Leaves  statements to the session (`sql/session/`), bytes to `client-stream.ts`.
 * Source  PostgreSQL's documentation, section 55.2 (message flow).
 *
 * pg-wire/skip-until-sync. An error in the extended protocol is sent immediately, and every message up to the next Sync
 *     is ignored, including Flush.
 * pg-wire/error-fails-txn. Every error fails the session's transaction, even one that the session has not seen: a
 *     parameter that is not a number, a string that is not UTF-8.
 * pg-wire/close-on-disconnect. When a client disconnects, its session is closed immediately. A running statement ends,
 *     and locks are released.
 * pg-wire/contained-failure. A failure in this module ends at most this connection.
 */

import type { Duplex } from "node:stream";
import type { Authenticator } from "../../access/authenticator.ts";
import { branchIn, withoutBranch } from "../../access/branch-name.ts";
import { isUser } from "../../access/principal.ts";
import { hasCode, isCoreError } from "../../base/errors.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Observer } from "../../ports/observer.ts";
import type { Random } from "../../ports/random.ts";
import { SessionPermissions } from "../../services/sql-permissions.ts";
import { limitErrorOf } from "../../sql/budget/budget.ts";
import { runSteps } from "../../sql/budget/steps.ts";
import type {
  ParameterReader,
  SqlNotification,
  SqlResult,
  SqlServer,
  SqlSession,
  SqlSessionOptions,
} from "../../sql/contract/sql-session.ts";
import {
  andThen,
  awaited,
  type Coroutine,
  type MaybePromise,
  rejected,
  runCoroutine,
} from "../../sql/maybe-promise.ts";
import {
  cancelledByUser,
  hasState,
  idleTimeout,
  isRaised,
  notSupported,
  SqlError,
  transactionFailed,
} from "../../sql/sql-error.ts";
import { storageError } from "../../sql/storage/storage-errors.ts";
import { clientEncoding } from "../../sql/values/client-encodings.ts";
import { isLongRow } from "../../sql/values/long-output.ts";
import type { SqlEnvironment } from "../../sql/values/sql-environment.ts";
import { ENCODED_ROW, type ResultColumn, type SqlRow } from "../../sql/values/sql-row.ts";
import type { SqlValue } from "../../sql/values/sql-value.ts";
import { GENERATION_PARAMETER, POOLED_PARAMETER, TOKEN_PARAMETER } from "../../wire/pg-startup.ts";
import { chargeConnectionTo } from "../client-connections.ts";
import { securityOf } from "../connection-security.ts";
import type { Traffic } from "../request-metrics.ts";
import { hasLongParameter, longParametersOf, parametersOf } from "./bind-parameters.ts";
import { connectionOf } from "./client-connection.ts";
import { type ClientMessage, messagesOf, SYNC } from "./client-messages.ts";
import { ClientStream, Fatal, type IdleTimeout, type ServeNow } from "./client-stream.ts";
import { receiveCopy } from "./copy-in.ts";
import { AUTH, exchangeScram, receiveStart, type Start } from "./handshake.ts";
import { readLongText, sendLongLine, sendLongRow } from "./long-messages.ts";
import type { PgLoad, PgLoadOptions } from "./pg-load.ts";
import { authenticate, type PgLogin } from "./pg-login.ts";
import { parseReplicationCommand, type ReplicationCommand } from "./replication-commands.ts";
import { runReplicationCommand } from "./replication-sender.ts";
import { ScramExchange } from "./scram-exchange.ts";
import { isReplication, settingsOf } from "./startup.ts";
import { WireCall } from "./statement-call.ts";
import { UnreadOutput } from "./unread-output.ts";

/** `main`, or a branch. */
export interface PgTarget {
  readonly sql: Pick<SqlServer, "open" | "cancel">;
  /** `in-process`: the clients are the application that embeds the node, and have all permissions. */
  readonly authenticator: Authenticator | "in-process";
}

export interface PgConnectionOptions extends PgLoadOptions, PgTarget {
  /** For a user or a token that names a branch. Fails with NOT_FOUND. Absent: the `~` is a part of the name. */
  readonly ofBranch?: ((name: string, generation?: string) => Promise<PgTarget>) | undefined;
  readonly kernels: Kernels;
  readonly random: Random;
  readonly observer: Observer;
  readonly startMs: number;
  /** Records the latency and errors that clients observe. */
  readonly traffic?: Traffic | undefined;
}

const LATEST_MINOR = 2;
const CANCELLABLE: ReadonlySet<ClientMessage["type"]> = new Set([
  "query",
  "long-text",
  "parse",
  "bind",
  "execute",
  "call",
]);

type Message<T extends ClientMessage["type"]> = Extract<ClientMessage, { readonly type: T }>;

export class PgConnection {
  readonly #options: PgConnectionOptions;
  readonly #load: PgLoad;
  readonly #stream: ClientStream;
  readonly #socket: Duplex;
  readonly #call = new WireCall();
  #stopWatching: (() => void) | undefined;
  /** The client has authenticated. */
  #isAdmitted = false;
  #isPooled = false;
  /** A cancel request has arrived while the next message waited for its user's turn. */
  #isCancelled = false;
  #session: SqlSession | undefined;
  /** ReadyForQuery was sent, and the client has sent nothing since. */
  #isIdle = false;
  /** When the first message after ReadyForQuery arrived, and whether a server-side error has occurred since. */
  #beganMs: number | undefined;
  #hasFailed = false;
  /** pg-wire/skip-until-sync */
  #skipsToSync = false;
  /** Set for a connection that also accepts the commands of the replication protocol. */
  #replication: "idle" | "streaming" | undefined;
  /** The client has sent Terminate. */
  #hasTerminated = false;
  /** Notifications are delivered only between transactions. */
  #notifications: SqlNotification[] = [];
  #notificationBytes = 0;

  constructor(socket: Duplex, options: PgConnectionOptions, load: PgLoad) {
    this.#options = options;
    this.#load = load;
    this.#socket = socket;
    socket.on("drain", () => this.#stream.unread?.queue(this.#notificationBytes));
    this.#stream = new ClientStream(socket, load, () => void this.#session?.close()); // pg-wire/close-on-disconnect
  }

  get isAdmitted(): boolean {
    return this.#isAdmitted;
  }

  /** The client is logged in and waits for no response. */
  get isIdle(): boolean {
    return this.#isIdle && this.#stream.needsMore;
  }

  /** The session is idle or streams a slot, and ending it would roll nothing back. */
  get isBetweenTransactions(): boolean {
    return (this.isIdle || this.#replication === "streaming") && this.#session?.transaction === "none";
  }

  /** Resolves when the connection is closed. Never fails. */
  async serve(): Promise<void> {
    const stream = this.#stream;
    const timer = setTimeout(() => stream.destroy(), this.#options.startMs);
    try {
      const start = await receiveStart(stream, this.#options.sql);
      if (start === undefined) return;
      await this.#login(start, () => clearTimeout(timer));
      await this.#serveMessages();
    } catch (error) {
      stream.writer.error(this.#sqlErrorOf(error), "FATAL");
    } finally {
      clearTimeout(timer);
      stream.end();
      this.#stopWatching?.();
      await this.#session?.close(); // it may have been opened after the client disconnected
    }
  }

  /** Sends the error to the client, and closes. */
  async shutDown(
    reason: SqlError = new SqlError("57P01", "terminating connection due to administrator command"),
  ): Promise<void> {
    this.#stream.writer.error(reason, "FATAL");
    this.#stream.end();
    await this.#session?.close();
  }

  // Start-up

  async #login({ minor, parameters }: Start, authenticated: () => void): Promise<void> {
    const login = parameters.get("user");
    if (login === undefined || login === "")
      throw new SqlError("28000", "no PostgreSQL user name specified in startup packet");
    if (isReplication(parameters)) this.#replication = "idle";
    this.#isPooled = parameters.has(POOLED_PARAMETER);
    const unknown = [...parameters.keys()].filter((name) => name.startsWith("_pq_."));
    if (minor > LATEST_MINOR || unknown.length > 0)
      this.#stream.writer.negotiateVersion(Math.min(minor, LATEST_MINOR), unknown);
    const token = parameters.get(TOKEN_PARAMETER);
    const branch = await this.#branchOf(login, token, parameters.get(GENERATION_PARAMETER));
    const { sql, authenticator } = branch ?? this.#options;
    const user = branch === undefined ? login : withoutBranch(login);
    const named = parameters.get("database") ?? "";
    // Clients repeat the user's name if they are given no database.
    const database = named === "" || named === login ? user : named;
    const client = await this.#authenticate(authenticator, { user, token }, database);
    authenticated(); // the rest is server-side work, and may be slow on a busy machine
    this.#isAdmitted = true;
    this.#stream.writer.authentication(AUTH.ok);
    const session = await sql.open({
      ...client,
      database,
      settings: settingsOf(parameters),
      acceptsDataRows: true,
      connection: connectionOf(this.#socket),
      listener: {
        notice: (notice) => this.#stream.writer.notice(notice),
        flush: () => this.#stream.flush(),
        notification: (notification) => this.#notified(notification),
        setting: (name, value) => this.#settingChanged(name, value),
        terminated: (error) => void this.shutDown(error),
      },
    });
    this.#session = session;
    if (this.#replication !== undefined) session.replication.authorize();
    const { budget } = session.environment;
    this.#stream.trust(
      budget.account,
      new UnreadOutput(budget, this.#load.notifications, () => this.#stream.destroy()),
    );
    this.#stream.acceptsProbes = true;
    this.#stream.writer.backendKey(session.processId, session.cancelKey);
    await this.#ready(session);
  }

  #settingChanged(name: string, value: string): void {
    const { reader, writer } = this.#stream;
    if (name === "client_encoding") reader.encoding = writer.encoding = clientEncoding(value);
    writer.parameterStatus(name, value);
  }

  /** Undefined: `main`. Fails with 28000. */
  async #branchOf(login: string, token: string | undefined, generation?: string): Promise<PgTarget | undefined> {
    const [name = branchIn(token), ofToken = name] = [branchIn(login), branchIn(token)];
    const { ofBranch } = this.#options;
    if (name === undefined || ofBranch === undefined) return undefined;
    if (name !== ofToken) throw new SqlError("28000", "the user and the token name different branches");
    return await ofBranch(name, generation).catch((cause: unknown) => {
      if (!hasCode(cause, "NOT_FOUND")) throw cause;
      if (cause.details["isReplaced"] === true) throw new SqlError("28000", cause.message, { cause });
      const hint = "It may have expired. `althing branch list` shows the branches.";
      throw new SqlError("28000", `branch "${name.slice(0, 64)}" does not exist`, { hint, cause });
    });
  }

  async #authenticate(
    authenticator: PgTarget["authenticator"],
    { user, token }: Pick<PgLogin, "user" | "token">,
    database: string,
  ): Promise<Pick<SqlSessionOptions, "user" | "permissions" | "requiresRole">> {
    const { kernels, random } = this.#options;
    if (authenticator === "in-process") return { user, requiresRole: true };
    const security = securityOf(this.#socket);
    const prove = async (verifier: string): Promise<Uint8Array> => {
      const { channelBinding } = security;
      return await exchangeScram(this.#stream, new ScramExchange({ user, verifier, kernels, random, channelBinding }));
    };
    const { principal, signature } = await authenticate(authenticator, { user, token, security, prove });
    if (signature !== undefined) this.#stream.writer.authentication(AUTH.final, signature);
    const permissions = new SessionPermissions(authenticator.access, principal, database);
    this.#stopWatching = permissions.watch((error) => void this.shutDown(error));
    const detail = chargeConnectionTo(this.#socket, principal, authenticator.access);
    if (detail !== undefined) throw new SqlError("53300", "sorry, too many clients already", { detail });
    return { user: isUser(principal) ? principal.user : user, permissions };
  }

  // Messages

  #ready(session: SqlSession): Promise<void> | undefined {
    const { transaction } = session;
    this.#stream.unread?.retain();
    if (transaction === "none" && this.#notifications.length > 0) {
      this.#sendNotifications();
      this.#stream.unread?.queue(0); // from here on they are a part of the result
    }
    if (transaction === "none" && this.#isPooled && session.endPooledUse())
      this.#stream.writer.parameterStatus(POOLED_PARAMETER, "has state");
    this.#stream.writer.ready(transaction);
    if (this.#beganMs !== undefined) this.#options.traffic?.end("sql", this.#beganMs, this.#hasFailed);
    this.#beganMs = undefined;
    this.#hasFailed = false;
    // In one write, so that a pool learns of the end before it reuses the connection.
    if (this.#load.endsSessions && transaction === "none") return this.shutDown();
    const sent = this.#stream.respond();
    this.#isIdle = true;
    return sent;
  }

  /** `idle_session_timeout` and `idle_in_transaction_session_timeout`. undefined: no timeout. */
  #idleTimeout(): IdleTimeout | undefined {
    const ms = this.#isIdle ? (this.#session?.idleLimitMs ?? 0) : 0;
    if (ms === 0) return undefined;
    const isInTransaction = this.#session?.transaction !== "none";
    return { ms, error: () => idleTimeout(isInTransaction) };
  }

  #notified(notification: SqlNotification): void {
    if (this.#stream.isDisconnected) return;
    this.#notifications.push(notification);
    this.#notificationBytes += notification.channel.length + notification.payload.length + 100;
    if (this.#isIdle && this.#session?.transaction === "none") {
      this.#sendNotifications();
      this.#stream.send();
    }
    this.#chargeNotifications();
  }

  #chargeNotifications(): void {
    const stream = this.#stream;
    if (!stream.isDisconnected) stream.unread?.queue(this.#notificationBytes + stream.unsentBytes);
  }

  #sendNotifications(): void {
    for (const notification of this.#notifications) this.#stream.writer.notification(notification);
    this.#notifications = [];
    this.#notificationBytes = 0;
  }

  async #serveMessages(): Promise<void> {
    const stream = this.#stream;
    const session = this.#session as SqlSession; // the login has opened it
    let suspended: MaybePromise<void>;
    // Most messages are served synchronously as they arrive, without waking up this loop.
    const serveNow: ServeNow = (call) => {
      suspended = call === undefined ? this.#serveArrived(session) : this.#serveAlone(session, call);
      if (suspended instanceof Promise) return false;
      return !this.#hasTerminated && stream.needsMore && this.#idleTimeout() === undefined;
    };
    while (!this.#hasTerminated) {
      suspended = undefined;
      const arrived = stream.nextNow();
      if (arrived === undefined && stream.needsMore) await stream.more(this.#idleTimeout(), serveNow);
      else {
        const message = arrived ?? (await stream.next());
        if (message === undefined) return;
        const { cancelRequests } = session;
        for (let turn = stream.turn(); turn !== undefined; turn = stream.turn()) await turn;
        this.#isCancelled = session.cancelRequests !== cancelRequests && CANCELLABLE.has(message.type);
        if (stream.isDisconnected) return; // pg-stream/stop-at-disconnect
        suspended = this.#serveArrived(session, message);
      }
      while (suspended instanceof Promise) {
        await suspended;
        suspended = stream.isEmpty ? undefined : this.#serveArrived(session);
      }
    }
  }

  /** Serves the only message that has arrived, or leaves it in the stream. */
  #serveAlone(session: SqlSession, message: ClientMessage): MaybePromise<void> {
    const stream = this.#stream;
    const nowMs = performance.now();
    if (!stream.mayBeServed(nowMs)) return stream.unshift([message]);
    const turn = stream.beginTurn(nowMs);
    const done = this.#serveOrFail(message, session);
    stream.endTurn(turn);
    return done instanceof Promise ? done : this.#flushIfFull();
  }

  /** Serves messages until one has to wait, none is left, or the time slice is over. An error is a rejected promise. */
  #serveArrived(session: SqlSession, first?: ClientMessage): MaybePromise<void> {
    const message = first ?? this.#nextNow();
    if (message instanceof Promise || message === undefined) return message;
    const turn = this.#stream.beginTurn(performance.now());
    const done = this.#serveFrom(session, message);
    this.#stream.endTurn(turn);
    return done;
  }

  #nextNow(): ClientMessage | undefined | Promise<never> {
    try {
      return this.#stream.nextNow();
    } catch (error) {
      return rejected(error);
    }
  }

  #serveFrom(session: SqlSession, first: ClientMessage): MaybePromise<void> {
    const stream = this.#stream;
    try {
      for (let message: ClientMessage | undefined = first; message !== undefined;) {
        if (message.type === "terminate") {
          this.#hasTerminated = true;
          return;
        }
        const done = this.#serveOrFail(message, session);
        if (done instanceof Promise) return done;
        if (stream.writer.isFull) return stream.flushAndYield();
        // Reading the clock costs more than most messages, so the Describe and Sync of a statement skip it.
        const type = this.#isIdle || message.type === "describe" ? undefined : stream.peek()?.type;
        message = stream.nextNow(type !== "describe" && type !== "sync");
      }
    } catch (error) {
      return rejected(error);
    }
  }

  #serveOrFail(message: ClientMessage, session: SqlSession): MaybePromise<void> {
    if (this.#isIdle) this.#beganMs = this.#options.traffic?.begin();
    this.#isIdle = false;
    const isCancelled = this.#isCancelled;
    this.#isCancelled = false;
    if (this.#skipsToSync && message.type !== "sync")
      return message.type === "call" ? this.#stream.unshift([SYNC]) : undefined;
    try {
      if (isCancelled) throw cancelledByUser();
      const done = this.#serveMessage(message, session);
      return done instanceof Promise ? this.#finish(done, message, session) : undefined;
    } catch (error) {
      return this.#finish(rejected(error), message, session);
    }
  }

  #finish(done: Promise<void>, message: ClientMessage, session: SqlSession): Promise<void> {
    return done.then(this.#flushIfFull, (error: unknown) => this.#report(error, message, session));
  }

  readonly #flushIfFull = (): Promise<void> | undefined =>
    this.#stream.writer.isFull ? this.#stream.flushAndYield() : undefined;

  async #report(error: unknown, message: ClientMessage, session: SqlSession): Promise<void> {
    // The session is over
    if (error instanceof Fatal || (hasState(error, "57P01") && !isRaised(error))) throw error;
    session.fail(); // pg-wire/error-fails-txn
    const sqlError = this.#sqlErrorOf(error);
    this.#hasFailed ||= isServerError(sqlError);
    const isExecute = message.type === "execute" || (message.type === "call" && message.parse === undefined);
    if (isExecute && isStalePlanError(sqlError)) this.#stream.writer.retractBindComplete();
    this.#stream.writer.error(sqlError);
    if (message.type === "call") this.#stream.unshift([SYNC]);
    else if (endsWithReady(message)) await this.#ready(session);
    else {
      this.#skipsToSync = true;
      // pg-wire/skip-until-sync: the client may wait for this response before it sends Sync
      await this.#stream.flush();
    }
    await this.#flushIfFull();
  }

  /** Returns a promise only if it has to wait. */
  #serveMessage(message: ClientMessage, session: SqlSession): MaybePromise<void> {
    switch (message.type) {
      case "query":
        return this.#query(message.text, session);
      case "parse":
        return this.#parse(message, session);
      case "long-text":
        return readLongText(message.bytes, this.#load).then((text) =>
          this.#serveMessage({ ...message.message, text }, session),
        );
      case "call":
        return this.#serveCall(message, session);
      case "bind":
        return hasLongParameter(message) ? this.#bindLong(message, session) : this.#bind(message, session);
      case "describe":
        this.#describe(message, session);
        return undefined;
      case "execute":
        return this.#execute(message, session);
      case "close":
        return this.#close(message, session);
      case "sync":
        this.#skipsToSync = false;
        return this.#sync(session);
      case "flush":
        return this.#stream.flush();
      case "invalid":
        throw message.error;
      case "password":
      case "copy-data":
      case "copy-done":
      case "copy-fail":
      case "terminate":
        return undefined; // late messages of a failed COPY; the other types never get here
    }
  }

  async #replicate(command: ReplicationCommand, session: SqlSession): Promise<void> {
    this.#beganMs = undefined; // a stream has no latency
    if (command.type === "start" && this.#stream.writer.encoding !== undefined)
      throw notSupported("a replication stream in another encoding than UTF8");
    if (command.type === "start") this.#replication = "streaming";
    try {
      await runReplicationCommand(command, session, this.#stream, (error) => this.#sqlErrorOf(error));
    } finally {
      this.#replication = "idle";
    }
    await this.#ready(session);
  }

  #query(text: string, session: SqlSession): MaybePromise<void> {
    const command = this.#replication === undefined ? undefined : parseReplicationCommand(text);
    if (command !== undefined) return this.#replicate(command, session);
    return andThen(session.queryCached(text) ?? session.query(text), (results) =>
      andThen("type" in results ? this.#send(results, []) : this.#sendAll(results), () => this.#ready(session)),
    );
  }

  async #sendAll(results: AsyncIterable<SqlResult>): Promise<void> {
    for await (const result of results) await this.#send(result, []);
  }

  #sync(session: SqlSession): MaybePromise<void> {
    const ended = session.sync();
    return ended instanceof Promise ? ended.then(() => this.#ready(session)) : this.#ready(session);
  }

  /** One call of the session, and one write to the socket. */
  #serveCall(message: Message<"call">, session: SqlSession): MaybePromise<void> {
    let result: MaybePromise<SqlResult> | undefined;
    try {
      result = session.call(this.#call.set(message));
    } catch (error) {
      return this.#callFailed(message, error);
    }
    if (result === undefined) {
      this.#call.clear();
      if (message.parse === undefined) return this.#stream.unshift(messagesOf(message));
      return runCoroutine(this.#prepareAndCall(message.parse, message, session));
    }
    if (!(result instanceof Promise)) return this.#respond(message, result, session);
    return result.then(
      (found) => this.#respond(message, found, session),
      (error: unknown) => this.#callFailed(message, error),
    );
  }

  /**
   * PostgreSQL's Parse waits for DDL, and keeps its locks. Here Execute waits, and may then find other columns and
   * other types of parameters. So the description is sent with the result.
   */
  *#prepareAndCall(parse: Message<"parse">, message: Message<"call">, session: SqlSession): Coroutine<void> {
    const { bind, execute } = message;
    yield* awaited(this.#parse(parse, session));
    const { columns, parameterTypes } = session.describeStatement("");
    if (!message.isDescribed || bind.resultFormats.length > 1 || (columns === undefined && parameterTypes.length === 0))
      return this.#stream.unshift(messagesOf({ ...message, parse: undefined }));
    yield* awaited(this.#bind(bind, session));
    let described = session.describePortal("");
    let result: SqlResult;
    try {
      const reread: ParameterReader = (known, environment) => parametersOf(bind, known, environment);
      result = yield* awaited(session.execute("", 0, true, { limits: execute.limits, reread }));
      if (result.type === "rows") described = result.columns;
    } finally {
      this.#describeRows(described, bind.resultFormats);
    }
    yield* awaited(this.#send(result, bind.resultFormats, true));
    if (result.type !== "copy-in") this.#stream.unshift([SYNC]); // COPY ignores it
  }

  /** Writes the responses that precede the result of a call. */
  #acknowledge({ parse, bind, isDescribed }: Message<"call">, columns: readonly ResultColumn[] | undefined): void {
    const { writer } = this.#stream;
    this.#call.clear();
    if (parse !== undefined) writer.plain("1");
    writer.plain("2");
    if (isDescribed) this.#describeRows(columns, bind.resultFormats);
  }

  #respond(message: Message<"call">, result: SqlResult, session: SqlSession): MaybePromise<void> {
    this.#acknowledge(message, result.type === "rows" ? result.columns : undefined);
    const sent = this.#send(result, message.bind.resultFormats, true);
    if (sent instanceof Promise) return sent.then(() => this.#stream.unshift([SYNC]));
    return this.#sync(session);
  }

  #callFailed(message: Message<"call">, error: unknown): never {
    this.#acknowledge(message, this.#call.description?.columns);
    throw error;
  }

  #describeRows(columns: readonly ResultColumn[] | undefined, formats: readonly number[]): void {
    if (columns === undefined) this.#stream.writer.plain("n");
    else this.#stream.writer.rowDescription(columns, formats);
  }

  async #parse({ name, text, parameterTypes }: Message<"parse">, session: SqlSession): Promise<void> {
    await session.prepare(name, text, parameterTypes);
    this.#stream.writer.plain("1");
  }

  #execute({ portal, rowsMax, limits }: Message<"execute">, session: SqlSession): MaybePromise<void> {
    const { isSyncNext } = this.#stream;
    const formats = session.formatsOf(portal); // the statement may commit, which closes its portal
    return andThen(session.execute(portal, rowsMax, isSyncNext, { limits }), (result) =>
      this.#send(result, formats, true),
    );
  }

  async #close({ kind, name }: Message<"describe" | "close">, session: SqlSession): Promise<void> {
    if (kind === "statement") await session.closeStatement(name);
    else await session.closePortal(name);
    this.#stream.writer.plain("3");
  }

  /** Returns a promise if the client must read some rows before more can be written. */
  #sendNow(
    response: {
      readonly columns: readonly ResultColumn[];
      readonly rows: readonly SqlRow[];
      readonly environment: SqlEnvironment;
    },
    formats: readonly number[],
    from: number,
    tag: string,
  ): Promise<void> | undefined {
    const { writer } = this.#stream;
    const { columns, rows, environment } = response;
    this.#stream.unread?.retain(rows);
    for (let i = from; i < rows.length; i++) {
      const { budget } = environment;
      const pause = writer.isFull ? this.#stream.flushAndYield() : budget.isDue ? budget.pause() : undefined;
      if (pause !== undefined) return pause.then(() => this.#sendNow(response, formats, i, tag));
      const sent = this.#sendRow(rows[i] ?? [], columns, formats, environment);
      if (sent !== undefined) return sent.then(() => this.#sendNow(response, formats, i + 1, tag));
    }
    writer.complete(tag);
    return undefined;
  }

  #sendRow(
    row: SqlRow,
    columns: readonly ResultColumn[],
    formats: readonly number[],
    environment: SqlEnvironment,
  ): Promise<void> | undefined {
    if (isLongRow(row) && row[0] !== ENCODED_ROW && this.#stream.writer.encoding === undefined)
      return sendLongRow(this.#stream, row, columns, formats, environment);
    this.#stream.writer.dataRow(row, columns, formats, environment);
    return undefined;
  }

  /** An enum may have gained a label since the statement was prepared, so parsing a value is retried once. */
  #bind(message: Message<"bind">, session: SqlSession, isFresh = false): Promise<void> | undefined {
    const description = session.describeStatement(message.statement);
    let values: readonly SqlValue[];
    try {
      values = parametersOf(message, description, session.environment);
    } catch (error) {
      if (session.transaction === "failed") throw transactionFailed();
      if (isFresh || description.parameterTypes.every(({ schema }) => schema === "pg_catalog")) throw error;
      return session.refreshParameters(message.statement).then(() => this.#bind(message, session, true));
    }
    const bound = session.bind(message.portal, message.statement, values, message.resultFormats);
    if (bound === undefined) this.#stream.writer.plain("2");
    return bound?.then(() => this.#stream.writer.plain("2"));
  }

  async #bindLong(message: Message<"bind">, session: SqlSession): Promise<void> {
    const { parameterTypes } = session.describeStatement(message.statement);
    if (session.transaction === "failed") throw transactionFailed();
    if (parameterTypes.some(({ schema }) => schema !== "pg_catalog"))
      await session.refreshParameters(message.statement);
    const { environment } = session;
    const steps = longParametersOf(message, session.describeStatement(message.statement), environment);
    await session.bind(
      message.portal,
      message.statement,
      await runSteps(steps, { environment }),
      message.resultFormats,
    );
    this.#stream.writer.plain("2");
  }

  #describe({ kind, name }: Message<"describe" | "close">, session: SqlSession): void {
    const description = kind === "statement" ? session.describeStatement(name) : undefined;
    const columns = description === undefined ? session.describePortal(name) : description.columns;
    if (columns !== undefined && session.transaction === "failed") throw transactionFailed();
    if ((description?.parameterTypes.length ?? 0) > 0xffff)
      throw new SqlError("54000", "a statement with more than 65535 parameters cannot be described");
    if (description !== undefined) this.#stream.writer.parameterDescription(description.parameterTypes);
    this.#describeRows(columns, kind === "portal" ? session.formatsOf(name) : []);
  }

  // Results

  /** `isExtended`: the client has already requested the description, or does not want it. */
  #send(result: SqlResult, formats: readonly number[], isExtended = false): MaybePromise<void> {
    const { writer } = this.#stream;
    if (result.type === "done" && !writer.isFull) return writer.complete(result.tag);
    if (result.type !== "rows" || result.all === undefined || result.end?.type !== "done")
      return this.#sendStreamed(result, formats, isExtended);
    const { columns, all: rows, end } = result;
    if (!isExtended) writer.rowDescription(columns, formats);
    const { environment } = this.#session as SqlSession; // results come from it
    return this.#sendNow({ columns, rows, environment }, formats, 0, end.tag);
  }

  async #sendStreamed(result: SqlResult, formats: readonly number[], isExtended: boolean): Promise<void> {
    const writer = this.#stream.writer;
    if (writer.isFull) await this.#stream.flushAndYield();
    switch (result.type) {
      case "empty":
        return writer.plain("I");
      case "done":
        return writer.complete(result.tag);
      case "rows": {
        const { columns } = result;
        if (!isExtended) writer.rowDescription(columns, formats);
        const { environment } = this.#session as SqlSession; // results come from it
        for (let rows = await result.next(); rows !== undefined; rows = await result.next()) {
          this.#stream.unread?.retain(rows);
          for (const row of rows) {
            if (environment.budget.isDue) await environment.budget.pause();
            const sent = this.#sendRow(row, columns, formats, environment);
            if (sent !== undefined) await sent;
            if (writer.isFull) await this.#stream.flushAndYield();
          }
        }
        return result.end?.type === "suspended" ? writer.plain("s") : writer.complete(result.end?.tag ?? "SELECT");
      }
      case "copy-out":
        writer.copyResponse("H", result.isBinary, result.columnCount);
        for (let lines = await result.next(); lines !== undefined; lines = await result.next()) {
          for (const line of lines) {
            if (typeof line !== "function") writer.copyData(line);
            else await sendLongLine(this.#stream, line, (this.#session as SqlSession).environment); // as above
            if (writer.isFull) await this.#stream.flushAndYield();
          }
        }
        writer.plain("c");
        return writer.complete(result.tag);
      case "copy-in":
        writer.copyResponse("G", result.isBinary, result.columnCount);
        await this.#stream.flush();
        return await receiveCopy(this.#stream, result);
    }
  }

  /** Internal errors are written to the node's log. One client must not crash the node for all others. */
  #sqlErrorOf(error: unknown): SqlError {
    if (error instanceof SqlError) return error;
    if (error instanceof Fatal) return error.error;
    if (isCoreError(error)) return storageError(error);
    const limit = limitErrorOf(error);
    if (limit !== undefined) return limit;
    const reason = error instanceof Error ? (error.stack ?? error.message) : String(error);
    this.#options.observer.observe({ type: "sql-connection-broken", level: "error", why: reason });
    return new SqlError("XX000", "internal error", {
      hint: "This is a bug in Althing. See the node's log for details.",
    });
  }
}

/** Insufficient resources, system errors and internal errors. The rest are caused by clients or their conflicts. */
const isServerError = ({ sqlState }: SqlError): boolean => /^(53|58|XX|40003)/.test(sqlState);

/** The client waits for ReadyForQuery after these messages, so an error does not discard the following ones. */
const endsWithReady = (message: ClientMessage): boolean =>
  message.type === "query" ||
  message.type === "sync" ||
  (message.type === "long-text" && message.message.type === "query") ||
  (message.type === "invalid" && ["Q", "S", "F"].includes(message.typeCode));

/**
 * A prepared statement no longer matches its tables. PostgreSQL detects that in Bind, Althing only at the statement's
 * snapshot. postgres.js prepares a statement again only after an error in Bind.
 */
const isStalePlanError = ({ sqlState, fields }: SqlError): boolean =>
  fields.routine === "RevalidateCachedQuery" || sqlState === "42804" || sqlState === "42883";
