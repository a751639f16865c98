/**
 * A small state machine that makes every mistake visible: lists of numbers by key. If a write is lost, a number is
 * missing; if it is executed twice, a number is duplicated; if writes are reordered, the lists differ.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { Codec, MachineSnapshot, StateMachine } from "../../group/state-machine.ts";

export interface Appended {
  readonly key: number;
  /** The position of the number in its list, from 0. */
  readonly position: number;
}

/** `paddingBytes` make only the command larger. */
export function appendCommand(key: number, value: number, paddingBytes = 0): Uint8Array {
  return new ByteWriter(16 + paddingBytes).varint(key).varint(value).raw(new Uint8Array(paddingBytes)).finish();
}

export class AppendMachine implements StateMachine<Appended, number, readonly number[]> {
  #lists = new Map<number, number[]>();
  readonly #written: () => Promise<void>;

  /** `written` simulates the time that a real store needs for each part of a restored state. */
  constructor(written: () => Promise<void> = () => Promise.resolve()) {
    this.#written = written;
  }

  readonly results: Codec<Appended> = {
    encode: ({ key, position }) => new ByteWriter(16).varint(key).varint(position).finish(),
    decode: (bytes) => {
      const input = new ByteReader(bytes);
      return { key: input.varint(), position: input.varint() };
    },
  };

  get lists(): ReadonlyMap<number, readonly number[]> {
    return this.#lists;
  }

  apply(command: Uint8Array): Appended {
    const input = new ByteReader(command);
    const key = input.varint();
    const value = input.varint();
    const list = this.#lists.get(key) ?? [];
    list.push(value);
    this.#lists.set(key, list);
    return { key, position: list.length - 1 };
  }

  query(key: number): readonly number[] {
    return [...(this.#lists.get(key) ?? [])];
  }

  snapshot(): MachineSnapshot {
    const chunks: Uint8Array[] = [];
    for (const key of [...this.#lists.keys()].sort((a, b) => a - b)) {
      const list = this.#lists.get(key) ?? [];
      const out = new ByteWriter(64).varint(key).varint(list.length);
      for (const value of list) out.varint(value);
      chunks.push(out.finish());
    }
    return {
      async *chunks() {
        yield* chunks;
      },
      close: () => undefined,
    };
  }

  /**
   * Like a real store it first deletes the old state.
   * Until the restore ends, the machine has neither the old nor the new state.
   */
  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    const lists = new Map<number, number[]>();
    this.#lists = lists;
    for await (const chunk of chunks) {
      const input = new ByteReader(chunk);
      const key = input.varint();
      const list: number[] = [];
      for (let left = input.varint(); left > 0; left--) list.push(input.varint());
      lists.set(key, list);
      await this.#written();
    }
  }
}
