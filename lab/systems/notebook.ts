/** The state machine that the consensus pages replicate: a list of lines. */
import { ByteReader, ByteWriter, fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { decodeParts } from "../../src/group/batch.ts";
import type { Codec, MachineSnapshot, StateMachine } from "../../src/group/state-machine.ts";

export class Notebook implements StateMachine<number, undefined, readonly string[]> {
  #lines: string[] = [];

  readonly results: Codec<number> = {
    encode: (line) => new ByteWriter(8).varint(line).finish(),
    decode: (bytes) => new ByteReader(bytes).varint(),
  };

  apply(command: Uint8Array): number {
    return this.#lines.push(fromUtf8(command));
  }

  query(): readonly string[] {
    return this.#lines;
  }

  snapshot(): MachineSnapshot {
    const text = utf8(this.#lines.join("\n"));
    return {
      async *chunks() {
        if (text.length > 0) yield text;
      },
      close: () => undefined,
    };
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    let text = "";
    for await (const chunk of chunks) text += fromUtf8(chunk);
    this.#lines = text === "" ? [] : text.split("\n");
  }
}

/** Returns the lines in the body of a log entry. A session registration has none. */
export function linesOf(body: Uint8Array): readonly string[] {
  return [...decodeParts(body)].flatMap((part) => (part.type === "commands" ? part.commands.map(fromUtf8) : []));
}
