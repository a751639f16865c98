/**
 * Executes the commands of a replication connection, and streams a slot to its subscriber.
 * Leaves  slots and the messages of `pgoutput` to the session (`sql/feed/`).
 * Source  PostgreSQL's documentation, section 55.4.
 *
 * pg-replication/backpressure. The next page of a slot is read only after the socket has accepted the previous one. A
 *     subscriber that sends nothing for `wal_sender_timeout` is disconnected, which frees its slot.
 */
import { NetworkWriter } from "../../sql/contract/network-writer.ts";
import type { ReplicationMessage, ReplicationStream } from "../../sql/contract/replication.ts";
import type { SqlSession } from "../../sql/contract/sql-session.ts";
import { SqlError, transactionFailed } from "../../sql/sql-error.ts";
import { lsnText } from "../../sql/values/lsn-type.ts";
import { int4Type } from "../../sql/values/number-types.ts";
import { textType } from "../../sql/values/text-types.ts";
import { type ClientStream, Fatal } from "./client-stream.ts";
import type { ReplicationCommand } from "./replication-commands.ts";

const [XLOG_DATA, KEEPALIVE, STATUS_UPDATE, STANDBY_FEEDBACK] = [0x77, 0x6b, 0x72, 0x68];
const [RELATION, TYPE] = [0x52, 0x59];
const STATUS_UPDATE_BYTES = 34;
const EPOCH_MS = Date.UTC(2000, 0, 1);

/** `sqlErrorOf` converts an error that ends the connection. */
export async function runReplicationCommand(
  command: ReplicationCommand,
  session: SqlSession,
  stream: ClientStream,
  sqlErrorOf: (error: unknown) => SqlError,
): Promise<void> {
  const { replication } = session;
  const { writer } = stream;
  const sendRow = (row: Readonly<Record<string, string | number | null>>): void => {
    const columns = Object.entries(row).map(([name, value]) => ({
      ...{ name, type: typeof value === "number" ? int4Type : textType },
      ...{ typmod: -1, tableOid: 0, columnNumber: 0 },
    }));
    writer.rowDescription(columns, []);
    writer.dataRow(Object.values(row), columns, [], session.environment);
  };
  if (session.transaction === "failed") throw transactionFailed();
  switch (command.type) {
    case "identify": {
      const { systemId, lsn, database } = await replication.identify();
      sendRow({ systemid: systemId, timeline: 1, xlogpos: lsnText(lsn), dbname: database });
      return writer.complete("IDENTIFY_SYSTEM");
    }
    case "create-slot": {
      const { slot, exportsSnapshot } = command;
      const lsn = lsnText(await replication.createSlot(slot));
      const snapshot = exportsSnapshot ? lsn : null;
      sendRow({ slot_name: slot.name, consistent_point: lsn, snapshot_name: snapshot, output_plugin: slot.plugin });
      return writer.complete("CREATE_REPLICATION_SLOT");
    }
    case "drop-slot":
      await replication.dropSlot(command.slot, command.waits);
      return writer.complete("DROP_REPLICATION_SLOT");
    case "start": {
      const slot = await replication.open(command.slot, command.lsn, command.options);
      try {
        await new SlotSender(slot, stream).run();
      } catch (error) {
        throw new Fatal(sqlErrorOf(error)); // the client's messages of the stream may still be arriving
      } finally {
        await slot.close();
      }
      writer.plain("c");
      writer.complete("COPY 0"); // libpq expects both tags
      return writer.complete("START_REPLICATION");
    }
  }
}

class SlotSender {
  readonly #slot: ReplicationStream;
  readonly #stream: ClientStream;
  readonly #out = new NetworkWriter(1_024);
  /** Ends the wait for changes. */
  #waiting = new AbortController();
  #isDone = false;
  #timer: NodeJS.Timeout | undefined;
  #hasRequestedReply = false;

  constructor(slot: ReplicationStream, stream: ClientStream) {
    this.#slot = slot;
    this.#stream = stream;
  }

  /** Resolves when the client has ended the stream or has disconnected. */
  async run(): Promise<void> {
    const { timeoutMs } = this.#slot;
    this.#stream.writer.copyResponse("W", false, 0);
    if (timeoutMs > 0) this.#timer = setInterval(() => this.#onSilence(), timeoutMs / 2);
    try {
      await Promise.all([this.#send(), this.#receive()]);
    } finally {
      this.#stop();
    }
  }

  #stop(): void {
    this.#isDone = true;
    clearInterval(this.#timer);
    this.#waiting.abort();
  }

  /** pg-replication/backpressure */
  #onSilence(): void {
    if (this.#hasRequestedReply) return this.#stream.destroy();
    this.#hasRequestedReply = true;
    this.#keepalive(true);
    this.#stream.send();
  }

  async #send(): Promise<void> {
    const [slot, stream] = [this.#slot, this.#stream];
    const isDone = (): boolean => this.#isDone;
    await stream.flush();
    while (!isDone()) {
      this.#waiting = new AbortController();
      for (const message of await slot.next()) {
        if (isDone()) return;
        this.#data(message);
        if (stream.writer.isFull) await stream.flushAndYield(); // pg-replication/backpressure
      }
      if (isDone()) return;
      this.#keepalive(false);
      await stream.flushAndYield();
      if (!slot.hasMore) await slot.wait(this.#waiting.signal);
    }
  }

  /** As in PostgreSQL, a description has no position. It would make a subscriber skip the change that has the same. */
  #data({ lsn: own, bytes }: ReplicationMessage): void {
    const lsn = bytes[0] === RELATION || bytes[0] === TYPE ? 0n : own;
    this.#stream.writer.copyData(this.#out.clear().u8(XLOG_DATA).u64(lsn).u64(lsn).u64(now()).raw(bytes).finish());
  }

  #keepalive(requestsReply: boolean): void {
    const out = this.#out.clear().u8(KEEPALIVE).u64(this.#slot.sentLsn).u64(now());
    this.#stream.writer.copyData(out.u8(Number(requestsReply)).finish());
  }

  async #receive(): Promise<void> {
    while (!this.#isDone) {
      const message = await this.#stream.next();
      if (message === undefined || message.type === "copy-done") return this.#stop();
      if (message.type === "terminate") throw new SqlError("57P01", "the client has ended the connection");
      if (message.type === "copy-data") this.#onFeedback(message.bytes);
      else if (message.type !== "flush" && message.type !== "sync")
        throw new SqlError("08P01", `unexpected message during replication: ${message.type}`);
    }
  }

  #onFeedback(bytes: Uint8Array): void {
    this.#hasRequestedReply = false;
    this.#timer?.refresh();
    if (bytes[0] === STANDBY_FEEDBACK) return;
    if (bytes[0] !== STATUS_UPDATE || bytes.length < STATUS_UPDATE_BYTES)
      throw new SqlError("08P01", "invalid standby status update");
    this.#slot.confirm(new DataView(bytes.buffer, bytes.byteOffset).getBigUint64(9)); // the flushed position
    if (bytes[STATUS_UPDATE_BYTES - 1] !== 0) this.#waiting.abort(); // the next page ends with a keepalive
  }
}

const now = (): bigint => BigInt(Date.now() - EPOCH_MS) * 1_000n;
