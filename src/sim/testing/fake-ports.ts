/**
 * Minimal ports for unit tests of single components: a disk of byte arrays that can be full or broken, and a network
 * that delivers immediately. The clock is `manual-clock.ts`. Complete nodes are tested in the simulator instead.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import { Prng } from "../../base/prng.ts";
import type { Disk, DiskFile } from "../../ports/disk.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { Connection, DialOptions, Listener, ListenOptions, Network, NodeIdentity } from "../../ports/network.ts";
import type { ObservedEvent, Observer } from "../../ports/observer.ts";
import type { Ports } from "../../ports/ports.ts";
import type { Random } from "../../ports/random.ts";
import { simKernels } from "../sim-kernels.ts";
import { ManualClock } from "./manual-clock.ts";

export const fakeKernels: Kernels = { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) };

export function fakeRandom(seed = 1): Random {
  const prng = new Prng(seed);
  return {
    unit: () => prng.unit(),
    below: (bound) => Math.floor(prng.unit() * bound),
    bytes: (length) => Uint8Array.from({ length }, () => prng.below(256)),
  };
}

export class FakeObserver implements Observer {
  readonly events: ObservedEvent[] = [];

  observe(event: ObservedEvent): void {
    this.events.push(event);
  }

  of(type: string): readonly ObservedEvent[] {
    return this.events.filter((event) => event.type === type);
  }
}

export class FakeDisk implements Disk {
  readonly files = new Map<string, Uint8Array>();
  /** How many bytes can still be written before DISK_FULL. */
  spaceBytes = Number.POSITIVE_INFINITY;
  /** The next sync or read of a path that contains this string fails. */
  failsAt: string | undefined;
  /** Syncs wait for this promise. */
  syncGate: Promise<void> | undefined;
  readonly opened = new Set<DiskFile>();

  async open(path: string, options: { readonly create: boolean }): Promise<DiskFile | undefined> {
    if (!this.files.has(path)) {
      if (!options.create) return undefined;
      this.files.set(path, new Uint8Array(0));
    }
    const requireOpen = (): void => assert(this.opened.has(file), "a closed file cannot be used", { path });
    const read = (target: Uint8Array, offset: number): number => {
      requireOpen();
      this.#maybeFail(path);
      const part = this.#bytes(path).subarray(offset, offset + target.length);
      target.set(part);
      return part.length;
    };
    const file: DiskFile = {
      path,
      write: async (buffers, offset) => {
        requireOpen();
        let at = offset;
        for (const buffer of buffers) {
          if (buffer.length > this.spaceBytes) throw new AlthingError("DISK_FULL", `Cannot write ${path}: no space`);
          this.spaceBytes -= buffer.length;
          const now = this.#bytes(path);
          const next = new Uint8Array(Math.max(now.length, at + buffer.length));
          next.set(now);
          next.set(buffer, at);
          this.files.set(path, next);
          at += buffer.length;
        }
      },
      read: async (target, offset) => read(target, offset),
      readNow: read,
      sync: async () => {
        requireOpen();
        await this.syncGate;
        this.#maybeFail(path);
      },
      truncate: async (length) => {
        requireOpen();
        this.files.set(path, this.#bytes(path).slice(0, length));
      },
      allocate: async () => requireOpen(),
      length: async () => {
        requireOpen();
        return this.#bytes(path).length;
      },
      close: async () => void this.opened.delete(file),
    };
    this.opened.add(file);
    return file;
  }

  async list(directory: string): Promise<readonly string[]> {
    const prefix = directory === "" ? "" : `${directory}/`;
    return [...this.files.keys()]
      .filter((path) => path.startsWith(prefix))
      .map((path) => path.slice(prefix.length))
      .sort();
  }

  async makeDirectory(): Promise<void> {
    return undefined;
  }

  async rename(from: string, to: string): Promise<void> {
    this.files.set(to, this.#bytes(from));
    this.files.delete(from);
  }

  async remove(path: string): Promise<void> {
    this.files.delete(path);
  }

  async syncDirectory(): Promise<void> {
    return undefined;
  }

  async lock(): Promise<{ close(): Promise<void> }> {
    return { close: async () => undefined };
  }

  async freeBytes(): Promise<number> {
    return this.spaceBytes;
  }

  #bytes(path: string): Uint8Array {
    return this.files.get(path) ?? new Uint8Array(0);
  }

  #maybeFail(path: string): void {
    if (this.failsAt === undefined || !path.includes(this.failsAt)) return;
    throw new AlthingError("DISK_FAILED", `Cannot use ${path}: input/output error`);
  }
}

/**
 * One end of a connection. Frames reach the other end immediately. While the connection is held, they wait for
 * `release`.
 */
export class FakeConnection implements Connection {
  certified: NodeIdentity | undefined;
  receivedBytes = 0;
  onFrame: (frame: Uint8Array) => void = () => undefined;
  onClose: (reason: string) => void = () => undefined;
  other: FakeConnection | undefined;
  isOpen = true;
  isHeld = false;
  #frameBytesMax = Number.POSITIVE_INFINITY;
  readonly sent: Uint8Array[] = [];
  #held: Uint8Array[] = [];

  get bufferedBytes(): number {
    return this.#held.reduce((sum, frame) => sum + frame.length, 0);
  }

  static pair(): readonly [FakeConnection, FakeConnection] {
    const a = new FakeConnection();
    const b = new FakeConnection();
    a.other = b;
    b.other = a;
    return [a, b];
  }

  send(frame: Uint8Array): void {
    if (!this.isOpen) return;
    this.sent.push(frame);
    if (this.isHeld) this.#held.push(frame);
    else this.#deliver(frame);
  }

  limitFrames(bytesMax: number | undefined): void {
    this.#frameBytesMax = bytesMax ?? Number.POSITIVE_INFINITY;
  }

  release(): void {
    this.isHeld = false;
    for (const frame of this.#held.splice(0)) this.#deliver(frame);
  }

  close(): void {
    this.end("closed by this node");
    queueMicrotask(() => this.other?.end("closed by the peer")); // after the frames sent before
  }

  /** Only this end learns that the connection broke. */
  end(reason: string): void {
    if (!this.isOpen) return;
    this.isOpen = false;
    queueMicrotask(() => this.onClose(reason));
  }

  #deliver(frame: Uint8Array): void {
    queueMicrotask(() => {
      if (this.other?.isOpen !== true) return;
      this.other.receivedBytes += frame.length;
      if (frame.length > this.other.#frameBytesMax) this.other.close();
      else this.other.onFrame(frame.slice());
    });
  }
}

export class FakeNetwork implements Network {
  readonly #listeners = new Map<string, ListenOptions & { readonly onConnection: (connection: Connection) => void }>();
  /** The dialling ends, in the order of the dials. */
  readonly dialled: { readonly address: string; readonly connection: FakeConnection }[] = [];

  async listen(
    address: string,
    onConnection: (connection: Connection) => void,
    options?: ListenOptions,
  ): Promise<Listener> {
    this.#listeners.set(address, { ...options, onConnection });
    return {
      address,
      close: async () => {
        if (this.#listeners.get(address)?.onConnection === onConnection) this.#listeners.delete(address);
      },
    };
  }

  async dial(address: string, options?: DialOptions): Promise<Connection> {
    const listener = this.#listeners.get(address);
    if (listener === undefined) throw new AlthingError("UNREACHABLE", `Cannot dial ${address}: nothing listens there`);
    const [mine, theirs] = FakeConnection.pair();
    mine.certified = listener.as;
    theirs.certified = options?.as;
    this.dialled.push({ address, connection: mine });
    queueMicrotask(() => listener.onConnection(theirs));
    return mine;
  }
}

/** All ports of a node that is alone in its world. The test can replace some of them. */
export function fakePorts<Overrides extends Partial<Ports>>(overrides: Overrides) {
  return {
    clock: new ManualClock(),
    disk: new FakeDisk(),
    network: new FakeNetwork(),
    observer: new FakeObserver(),
    kernels: fakeKernels,
    random: fakeRandom(),
    ...overrides,
  };
}
