/**
 * The messages of a replication slot, in order, through pg-logical-replication.
 *
 * import/bounded-memory. The socket is not read while `QUEUE_BYTES` are waiting, so the backlog stays on the source,
 *     however large a table or a transaction is.
 */
import type { Client } from "pg";
import { LogicalReplicationService, type Pgoutput, PgoutputPlugin } from "pg-logical-replication";
import { quotedName } from "../sql/functions/quote.ts";
import { SourceError } from "./import-error.ts";
import type { SourceLink } from "./source-link.ts";

/** `progress`: the source has sent all transactions that have committed before `lsn`. */
export type StreamMessage = Pgoutput.Message | { readonly tag: "progress"; readonly lsn: string };

const QUEUE_BYTES = 2 ** 20;
/** Well below `wal_sender_timeout`, which also runs while the socket is not read. */
const STATUS_MS = 1_000;

interface Reader {
  decodeText(bytes: Uint8Array): string;
}

/** Leaves every value as its exact text. */
class TextPlugin extends PgoutputPlugin {
  client: Client | undefined;
  lastBytes = 0;

  constructor(publicationNames: string[]) {
    super({ protoVersion: 1, publicationNames });
    // The library's decoder drops a byte order mark at the start of a value.
    const parser = Reflect.get(this, "parser") as { readTuple(reader: Reader, ...rest: unknown[]): unknown };
    const readTuple = parser.readTuple.bind(parser);
    const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
    const decodeText = (bytes: Uint8Array): string => decoder.decode(bytes);
    parser.readTuple = (reader, ...rest) => readTuple(Object.assign(reader, { decodeText }), ...rest);
  }

  override parse(buffer: Buffer): Pgoutput.Message {
    const message = super.parse(buffer);
    if (message.tag === "relation") for (const column of message.columns) column.parser = String;
    this.lastBytes = buffer.length;
    return message;
  }

  /** The library's own command quotes no names, and has an option that version 13 rejects. */
  override start(client: Client, slot: string, lsn: string): Promise<unknown> {
    this.client = client;
    const names = this.options.publicationNames.map(quotedName).join(",").replaceAll("'", "''");
    const options = `proto_version '1', publication_names '${names}'`;
    return client.query(`START_REPLICATION SLOT ${quotedName(slot)} LOGICAL ${lsn} (${options})`);
  }
}

export class ChangeStream implements Disposable {
  readonly #service: LogicalReplicationService;
  readonly #plugin: TextPlugin;
  readonly #timer: NodeJS.Timeout;
  #queue: StreamMessage[] = [];
  #bytes = 0;
  #acknowledged: string;
  #failure: SourceError | undefined;
  #wake: (() => void) | undefined;

  /** Connects as `link` has. */
  constructor(link: SourceLink, slot: string, publications: readonly string[], lsn: string) {
    const service = new LogicalReplicationService(link.config, { acknowledge: { auto: false, timeoutSeconds: 0 } });
    this.#service = service;
    this.#plugin = new TextPlugin([...publications]);
    this.#acknowledged = lsn;
    const fail = (cause: unknown): void => {
      this.#failure ??= new SourceError(link.url, cause);
      this.wake();
    };
    service.on("data", (_, message: Pgoutput.Message) => this.#push(message, this.#plugin.lastBytes));
    service.on("heartbeat", (end, _, isAsking) => {
      this.#push({ tag: "progress", lsn: end }, 0);
      if (isAsking) this.acknowledge();
    });
    service.on("error", fail);
    service.subscribe(this.#plugin, slot, lsn).then(() => fail(new Error("it has ended the stream")), fail);
    this.#timer = setInterval(() => this.acknowledge(), STATUS_MS);
  }

  /** The waiting messages. If there are none, waits for one or for `wake`. Fails with `SourceError`. */
  async take(): Promise<readonly StreamMessage[]> {
    if (this.#queue.length === 0 && this.#failure === undefined)
      await new Promise<void>((resolve) => void (this.#wake = resolve));
    if (this.#failure !== undefined) throw this.#failure;
    const messages = this.#queue;
    [this.#queue, this.#bytes] = [[], 0];
    this.#plugin.client?.connection.stream.resume();
    return messages;
  }

  get hasStarted(): boolean {
    return !this.#service.isStop();
  }

  wake(): void {
    this.#wake?.();
  }

  /** The source may discard the changes before `lsn`. With `asks`, it responds with its progress. */
  acknowledge(lsn: string = this.#acknowledged, asks = false): void {
    this.#acknowledged = lsn;
    void this.#service.acknowledge(lsn, asks);
  }

  #push(message: StreamMessage, bytes: number): void {
    this.#queue.push(message);
    this.#bytes += bytes + 100;
    if (this.#bytes > QUEUE_BYTES) this.#plugin.client?.connection.stream.pause(); // import/bounded-memory
    this.wake();
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
    void this.#service.stop().catch(() => undefined);
  }
}
