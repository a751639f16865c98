/** A network in memory, to measure only what nodes compute. Nothing is ever lost. */
import { AlthingError } from "../../src/base/errors.ts";
import type {
  Connection,
  DialOptions,
  Listener,
  ListenOptions,
  Network,
  NodeIdentity,
} from "../../src/ports/network.ts";

/** One end of a connection. What is sent in one turn arrives in the next one. */
class MemoryConnection implements Connection {
  certified: NodeIdentity | undefined;
  readonly bufferedBytes = 0;
  receivedBytes = 0;
  onFrame: (frame: Uint8Array) => void = () => undefined;
  onClose: (reason: string) => void = () => undefined;
  other: MemoryConnection | undefined;
  #isOpen = true;
  #sent: Uint8Array[] = [];

  send(frame: Uint8Array): void {
    if (this.#isOpen && this.#sent.push(frame) === 1) setImmediate(() => this.#deliver());
  }

  limitFrames(): void {
    // the benchmark has no strangers
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    setImmediate(() => {
      this.onClose("closed");
      this.other?.close();
    });
  }

  #arrive(frame: Uint8Array): void {
    const { other } = this;
    if (other === undefined || !other.#isOpen) return;
    other.receivedBytes += frame.length;
    other.onFrame(frame);
  }

  #deliver(): void {
    const frames = this.#sent;
    this.#sent = [];
    for (const frame of frames) this.#arrive(frame);
  }
}

export class MemoryNetwork implements Network {
  readonly #listeners = new Map<string, ListenOptions & { readonly onConnection: (connection: Connection) => void }>();

  async listen(
    address: string,
    onConnection: (connection: Connection) => void,
    options?: ListenOptions,
  ): Promise<Listener> {
    this.#listeners.set(address, { ...options, onConnection });
    return { address, close: async () => void this.#listeners.delete(address) };
  }

  async dial(address: string, options?: DialOptions): Promise<Connection> {
    const listener = this.#listeners.get(address);
    if (listener === undefined) throw new AlthingError("UNREACHABLE", `Cannot dial ${address}: nothing listens there`);
    const [mine, theirs] = [new MemoryConnection(), new MemoryConnection()];
    mine.other = theirs;
    theirs.other = mine;
    mine.certified = listener.as;
    theirs.certified = options?.as;
    listener.onConnection(theirs);
    return mine;
  }
}
