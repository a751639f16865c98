/**
 * Where a command writes. Results go to stdout; messages and progress go to stderr. With `--json` a result is one JSON
 * object per line, and stdout contains nothing else. Only this module writes to the streams.
 *
 * cli-output/inert-text. Other users choose the names, logs and errors that a command prints. So text for a terminal
 *     has no control characters but line breaks, tabs and the colors of `Style`. Text for a pipe is unchanged.
 */

import { printableJson } from "../base/printable-json.ts";
import { exitCodes } from "./exit-codes.ts";
import type { CliFailure } from "./failure.ts";
import { createStyle, type StreamTraits, type Style } from "./style.ts";
import { type Cell, type Column, renderTable } from "./table.ts";
import { printable } from "./text-width.ts";

export interface TextSink extends StreamTraits {
  /** False: `drain` comes when more may be written. */
  write(data: string | Uint8Array): unknown;
  once?(event: "drain" | "close", listener: () => void): unknown;
  off?(event: "drain" | "close", listener: () => void): unknown;
}

export interface OutputOptions {
  readonly json: boolean;
  readonly quiet: boolean;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly stdout: TextSink;
  readonly stderr: TextSink;
}

export class Output {
  readonly json: boolean;
  /** For text on stdout. */
  readonly style: Style;
  /** For text on stderr. */
  readonly noteStyle: Style;
  readonly #quiet: boolean;
  readonly #stdout: TextSink;
  readonly #stderr: TextSink;
  /** True while the terminal shows a progress line without a line break. */
  #open = false;

  constructor(options: OutputOptions) {
    this.json = options.json;
    this.#quiet = options.quiet;
    this.#stdout = options.stdout;
    this.#stderr = options.stderr;
    this.style = createStyle(options.env, options.stdout);
    this.noteStyle = createStyle(options.env, options.stderr);
  }

  /** Prints a line of the human-readable result; prints nothing with `--json`. */
  line(text = ""): void {
    if (this.json) return;
    this.#endProgress();
    this.#stdout.write(`${inert(this.#stdout, text)}\n`);
  }

  /** Prints result bytes unchanged, by default with a line break; prints nothing with `--json`. */
  bytes(bytes: Uint8Array, { lineBreak = true }: { readonly lineBreak?: boolean } = {}): void {
    if (this.json) return;
    this.#endProgress();
    this.#stdout.write(bytes);
    if (lineBreak) this.#stdout.write("\n");
  }

  /** Prints result bytes unchanged, as fast as they are read; prints nothing with `--json`. */
  async stream(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.#endProgress();
    for await (const chunk of chunks) {
      if (!this.json && this.#stdout.write(chunk) === false) await drained(this.#stdout);
    }
  }

  table(columns: readonly Column[], rows: readonly (readonly Cell[])[]): void {
    for (const line of renderTable(columns, rows, this.style)) this.line(line);
  }

  /** Prints one JSON object on stdout, only with `--json`. A `bigint` becomes a decimal string. */
  record(value: object): void {
    if (!this.json) return;
    this.#stdout.write(`${inertJson(this.#stdout, value)}\n`);
  }

  /** Prints a message on stderr; prints nothing with `--quiet`. */
  note(text = ""): void {
    if (this.#quiet) return;
    this.#endProgress();
    this.#stderr.write(`${inert(this.#stderr, text)}\n`);
  }

  /** A note that is marked as a problem. */
  problem(text: string): void {
    this.note(`${this.noteStyle.bad("!")} ${text}`);
  }

  /** Prints a line that the next progress line replaces. Only on a terminal that can do this; elsewhere nothing. */
  progress(text: string): void {
    if (this.#quiet || !this.noteStyle.live) return;
    this.#stderr.write(`\r\u001b[2K${inert(this.#stderr, text)}`);
    this.#open = text !== "";
  }

  /** Prints the error of a failed command on stderr. */
  failure(failure: CliFailure): void {
    this.#endProgress();
    if (this.json) {
      const { message, code, next } = failure;
      const error = { message, code, next, exit: exitCodes[failure.exit] };
      this.#stderr.write(`${inertJson(this.#stderr, { error })}\n`);
    } else {
      this.#stderr.write(`${this.noteStyle.bad("error:")} ${inert(this.#stderr, failure.line)}\n`);
    }
  }

  #endProgress(): void {
    if (!this.#open) return;
    this.#open = false;
    this.#stderr.write("\r\u001b[2K");
  }
}

// oxlint-disable-next-line no-control-regex -- finding control characters is the point
const HARMLESS = /(\r?\n|\t|\u001b\[(?:1|2|22|3[12369])m)/;

/** cli-output/inert-text. `split` returns the matches at the odd indexes. */
function inert(sink: TextSink, text: string): string {
  if (sink.isTTY !== true) return text;
  return text
    .split(HARMLESS)
    .map((part, i) => (i % 2 === 0 ? printable(part) : part))
    .join("");
}

/** cli-output/inert-text */
function inertJson(sink: TextSink, value: unknown): string {
  return sink.isTTY === true ? printableJson(toJson(value)) : toJson(value);
}

/** Also resolves if the reader closes the stream. */
function drained(sink: TextSink): Promise<void> {
  return new Promise((resolve) => {
    if (sink.once === undefined) resolve();
    const end = (): void => {
      sink.off?.("drain", end);
      sink.off?.("close", end);
      resolve();
    };
    sink.once?.("drain", end);
    sink.once?.("close", end);
  });
}

export function toJson(value: unknown): string {
  return JSON.stringify(value, (_, field: unknown) => (typeof field === "bigint" ? field.toString() : field));
}
