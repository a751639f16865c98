/** A slot as a stream of `pgoutput` messages, with the subscriber's confirmations. */
import { AlthingError } from "../../base/errors.ts";
import { endOfCommit } from "../../database/changes/log-rows.ts";
import { sleep } from "../../ports/clock.ts";
import type { Subscriber } from "../catalog/publication.ts";
import type { ReplicationMessage, ReplicationStream } from "../contract/replication.ts";
import type { SessionContext } from "../execution/session-context.ts";
import { committedBefore, endLsn, issuedBefore } from "./lsn.ts";
import { PgOutput, publicationsInOptions } from "./pgoutput.ts";
import { missingSlot, slotsOfSession } from "./session-slots.ts";
import { invalidSlot, publicationOids, SlotReader } from "./slot-reader.ts";

/** Some clients confirm every message. */
const CONFIRM_MS = 100;

export class SlotStream implements ReplicationStream {
  readonly #session: SessionContext;
  readonly #slot: Subscriber;
  readonly #reader: SlotReader;
  readonly #output = new PgOutput();
  readonly #closing = new AbortController();
  /** The timestamps up to which transactions were confirmed, and up to which that is stored. */
  #confirmed = 0;
  #stored = 0;
  #storing: Promise<void> | undefined;
  /** The last transaction whose commit was sent. */
  #sentAt = 0;

  private constructor(session: SessionContext, slot: Subscriber, reader: SlotReader) {
    this.#session = session;
    this.#slot = slot;
    this.#reader = reader;
  }

  static async open(
    session: SessionContext,
    name: string,
    start: bigint,
    options: readonly (readonly [string, string])[],
    acknowledges = true,
  ): Promise<SlotStream> {
    const { services, database } = session;
    const slots = slotsOfSession(session);
    const slot = await slots.find(name, acknowledges);
    const publications = publicationsInOptions(options);
    publicationOids(await services.store.current(database.oid), publications);
    const after = endOfCommit(await issuedBefore(services.transactions, start));
    const status = await services.changeLogs.status(slot.log);
    if (status?.isInvalid !== false) throw status === undefined ? missingSlot(name) : invalidSlot(name);
    await slots.acquire(slot);
    return new SlotStream(session, slot, new SlotReader(session, slot, publications, { after, numbersChanges: true }));
  }

  get timeoutMs(): number {
    return this.#session.settings.number("wal_sender_timeout");
  }

  get sentLsn(): bigint {
    return endLsn(Math.max(this.#sentAt, this.#reader.completedAt));
  }

  get hasMore(): boolean {
    return this.#reader.hasMore;
  }

  async next(): Promise<Iterable<ReplicationMessage>> {
    return this.#tracked(this.#output.encode(await this.#reader.next()));
  }

  *#tracked(messages: Iterable<ReplicationMessage>): Generator<ReplicationMessage> {
    for (const message of messages) {
      if (message.bytes[0] === COMMIT) this.#sentAt = message.at;
      yield message;
    }
  }

  wait(signal: AbortSignal): Promise<void> {
    return this.#reader.wait(signal);
  }

  /** feed/confirmed-after-commit. A position beyond what was sent acknowledges only that. */
  confirm(lsn: bigint): void {
    this.#confirmed = Math.max(this.#confirmed, committedBefore(lsn < this.sentLsn ? lsn : this.sentLsn));
    if (this.#confirmed > this.#stored) this.#storing ??= this.#storeSoon();
  }

  async #storeSoon(): Promise<void> {
    const { signal } = this.#closing;
    do {
      await sleep(this.#session.services.clock, CONFIRM_MS, signal);
      await this.store().catch((error: unknown) => {
        if (!(error instanceof AlthingError)) throw error; // a lost confirmation only repeats transactions
      });
    } while (this.#confirmed > this.#stored && !signal.aborted);
    this.#storing = undefined;
  }

  /** Stores the confirmations so far. Fails as transactions do. */
  async store(): Promise<void> {
    const at = this.#confirmed;
    if (at <= this.#stored) return;
    await this.#session.services.changeLogs.advance(this.#slot.log, endOfCommit(at));
    this.#stored = Math.max(this.#stored, at);
  }

  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return;
    this.#closing.abort();
    await this.#storing;
    if (this.#confirmed > this.#stored) await this.#storeSoon();
    slotsOfSession(this.#session).release(this.#slot);
  }
}

const COMMIT = 0x43;
