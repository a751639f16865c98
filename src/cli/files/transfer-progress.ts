/** The progress of a transfer: a line that is redrawn on a terminal, and a plain line every ten seconds elsewhere. */
import type { Clock } from "../../ports/clock.ts";
import type { Output } from "../output.ts";
import { plural, showBytes, showDuration } from "../show.ts";

/** The rate is averaged over this window, so that it follows changes in throughput. */
const WINDOW_MS = 5_000;
const REDRAW_MS = 100;
const LINE_MS = 10_000;

export class TransferProgress {
  readonly #output: Output;
  readonly #clock: Clock;
  readonly #verb: string;
  readonly #startedMs: number;
  #files = 0;
  #bytes = 0;
  /** Excludes bytes that were already at the destination. */
  #transferred = 0;
  #total: { readonly files: number; readonly bytes: number } | undefined;
  #samples: { readonly ms: number; readonly transferred: number }[] = [];
  #printedMs: number;

  /** `verb` as in "Storing". */
  constructor(output: Output, clock: Clock, verb: string) {
    this.#output = output;
    this.#clock = clock;
    this.#verb = verb;
    this.#startedMs = clock.monotonicMs();
    this.#printedMs = this.#startedMs;
    this.#samples.push({ ms: this.#startedMs, transferred: 0 });
  }

  expect(total: { readonly files: number; readonly bytes: number }): void {
    this.#total = total;
  }

  transferred(bytes: number): void {
    this.#transferred += bytes;
    this.skipped(bytes);
  }

  /** Records bytes that an earlier attempt has transferred. */
  skipped(bytes: number): void {
    this.#bytes += bytes;
    this.#show();
  }

  file(): void {
    this.#files++;
    this.#show();
  }

  /** For the last line: `201 files, 52 MiB in 3.1 s, 17 MiB/s`. */
  get summary(): string {
    const ms = Math.max(1, this.#clock.monotonicMs() - this.#startedMs);
    const rate = this.#transferred === 0 ? "" : `, ${showBytes((this.#transferred * 1_000) / ms)}/s`;
    return `${plural(this.#files, "file")}, ${showBytes(this.#bytes)} in ${showDuration(ms)}${rate}`;
  }

  /** Removes the line on a terminal. */
  end(): void {
    this.#output.progress("");
  }

  #show(): void {
    const now = this.#clock.monotonicMs();
    const isLive = this.#output.noteStyle.live;
    if (now - this.#printedMs < (isLive ? REDRAW_MS : LINE_MS)) return;
    this.#printedMs = now;
    this.#samples.push({ ms: now, transferred: this.#transferred });
    while (this.#samples.length > 2 && now - (this.#samples[1]?.ms ?? now) >= WINDOW_MS) this.#samples.shift();
    const line = `${this.#verb} ${this.#line(now)}`;
    if (isLive) this.#output.progress(line);
    else this.#output.note(line);
  }

  #line(now: number): string {
    const [first] = this.#samples;
    const total = this.#total;
    const rate =
      first === undefined || first.ms === now
        ? 0
        : ((this.#transferred - first.transferred) * 1_000) / (now - first.ms);
    const speed = rate === 0 ? "" : `, ${showBytes(rate)}/s`;
    if (total === undefined) return `${plural(this.#files, "file")}, ${showBytes(this.#bytes)}${speed}`;
    const percent = total.bytes === 0 ? 100 : Math.min(100, Math.floor((this.#bytes * 100) / total.bytes));
    const left = rate === 0 ? "" : `, ${showDuration(((total.bytes - this.#bytes) * 1_000) / rate)} left`;
    const files = total.files === 1 ? "" : `${this.#files} of ${plural(total.files, "file")}, `;
    return `${files}${showBytes(this.#bytes)} of ${showBytes(total.bytes)}, ${percent}%${speed}${left}`;
  }
}
