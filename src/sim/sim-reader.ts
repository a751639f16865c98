/**
 * Reader threads of simulated nodes. A slice runs in the same process, but at a random time after its request, so that
 * commands, checkpoints and compactions interleave with it. Sometimes the thread exits or hangs.
 */
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import type { Clock } from "../ports/clock.ts";
import type { Ports } from "../ports/ports.ts";
import type { Random } from "../ports/random.ts";
import type { EngineOpener, EngineSnapshot } from "../storage/engine/engine.ts";
import { ReaderService } from "../storage/engine/reader-service.ts";
import type { ReaderRequest, ReaderResponse, ReaderThread } from "../storage/engine/reader-thread.ts";
import type { ReaderWorks } from "../storage/engine/reader-work.ts";

export interface SimReaderOptions {
  /** One in this many requests ends the thread, and as many make it hang. Default 60; 0: it is never lost. */
  readonly lostOneIn?: number;
}

const READERS_MAX = 2;
const START_MS_MAX = 300;
const DELAY_MS_MAX = 30;

/** Engines with reader threads. */
export function withReaders(
  inner: EngineOpener,
  works: ReaderWorks,
  ports: Pick<Ports, "clock" | "random" | "kernels">,
  options: SimReaderOptions = {},
): EngineOpener {
  return {
    discard: (directory) => inner.discard(directory),
    move: (from, to) => inner.move(from, to),
    open: async (directory) => {
      const engine = await inner.open(directory);
      const { clock, random, kernels } = ports;
      const startReader = (): SimReader => {
        const open = (): EngineSnapshot => transientRows(engine.snapshot());
        const service = new ReaderService({ works, open, kernels, sliceUnits: clock.sliceUnits });
        return new SimReader(service, clock, random, options);
      };
      return Object.assign(engine, { startReader, readersMax: READERS_MAX });
    },
  };
}

/** The bytes that `get` returns are overwritten by its next call, as `ReaderContext.rows` allows. */
export function transientRows(rows: EngineSnapshot): EngineSnapshot {
  let last: Uint8Array | undefined;
  return {
    get: (key) => {
      last?.fill(0xff);
      last = rows.get(key);
      return last;
    },
    range: (range) => rows.range(range),
    readPart: (key, offset, length, buffer) => rows.readPart(key, offset, length, buffer),
    close: () => rows.close(),
  };
}

class SimReader implements ReaderThread {
  readonly #service: ReaderService;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #lostOneIn: number;
  readonly #ready = new Deferred<void>();
  #waiting: Deferred<ReaderResponse> | undefined;
  #hasEnded = false;

  constructor(service: ReaderService, clock: Clock, random: Random, { lostOneIn = 60 }: SimReaderOptions) {
    this.#service = service;
    this.#clock = clock;
    this.#random = random;
    this.#lostOneIn = lostOneIn;
    clock.timer(random.unit() * START_MS_MAX, () => this.#ready.resolve());
  }

  get ready(): Promise<void> {
    return this.#ready.promise;
  }

  async request(request: ReaderRequest): Promise<ReaderResponse> {
    if (this.#hasEnded) throw ended();
    const waiting = new Deferred<ReaderResponse>();
    this.#waiting = waiting;
    const sent = request.type === "begin" ? { ...request, input: request.input.map(transferred) } : request;
    const draw = this.#lostOneIn === 0 ? 2 : this.#random.below(this.#lostOneIn);
    this.#later(() => {
      if (draw === 0) return this.end();
      if (draw === 1) return; // hangs
      const response = this.#service.handle(sent);
      this.#later(() => waiting.resolve(response));
    });
    return await waiting.promise;
  }

  end(): void {
    this.#hasEnded = true;
    this.#ready.reject(ended());
    this.#waiting?.reject(ended());
  }

  #later(callback: () => void): void {
    this.#clock.timer(this.#random.unit() * DELAY_MS_MAX, () => {
      if (!this.#hasEnded) callback();
    });
  }
}

/** Detaches the memory from the sender, like a transfer between real threads. */
function transferred(bytes: Uint8Array): Uint8Array {
  const { byteOffset, length } = bytes; // zero after the transfer
  return new Uint8Array((bytes.buffer as ArrayBuffer).transfer(), byteOffset, length);
}

function ended(): AlthingError {
  return new AlthingError("CLOSED", "Cannot read: the reader thread has ended");
}
