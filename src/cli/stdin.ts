/** Reads stdin to its end, up to the size that a request may have. */
import { createReadStream, fstatSync } from "node:fs";
import type { Readable } from "node:stream";
import { fromValidUtf8, utf8 } from "../base/bytes.ts";
import { CliFailure } from "./failure.ts";

const STDIN_BYTES_MAX: number = 64 * 1024 * 1024;

/** For a block device or a directory, `process.stdin` is an empty stream that reports no error. */
export function openStdin(): Readable {
  const found = fstatSync(0);
  if (found.isDirectory()) throw new CliFailure("failure", "Cannot read stdin: it is a directory; nothing was changed");
  return found.isBlockDevice() ? createReadStream("", { fd: 0, autoClose: false }) : process.stdin;
}

export async function readStdin(signal: AbortSignal): Promise<Uint8Array> {
  const stdin = openStdin();
  const chunks: Buffer[] = [];
  let length = 0;
  const onAbort = (): void => void stdin.destroy();
  signal.addEventListener("abort", onAbort, { once: true });
  try {
    for await (const chunk of stdin) {
      const bytes = Buffer.isBuffer(chunk) ? chunk : Buffer.from(String(chunk));
      length += bytes.length;
      if (length > STDIN_BYTES_MAX) {
        throw new CliFailure("usage", `Cannot read stdin: it is longer than ${STDIN_BYTES_MAX} bytes`);
      }
      chunks.push(bytes);
    }
  } finally {
    signal.removeEventListener("abort", onAbort);
  }
  signal.throwIfAborted();
  return Buffer.concat(chunks, length);
}

/** Rejects bytes that are not UTF-8, because replacing them would silently change a key, a value or a password. */
export async function readStdinText(signal: AbortSignal): Promise<string> {
  const text = fromValidUtf8(await readStdin(signal));
  if (text === undefined) throw new CliFailure("usage", "Cannot read stdin: it is not UTF-8 text; nothing was changed");
  return text;
}

/** The value for a put or another command: the argument, or the content of stdin. */
export async function readValue(arg: string | undefined, signal: AbortSignal, action = "put"): Promise<Uint8Array> {
  if (arg !== undefined && arg !== "-") return utf8(arg);
  if (arg === undefined && process.stdin.isTTY) {
    throw new CliFailure("usage", `Cannot ${action}: there is no value`, {
      next: "give one as the last argument, or pipe it in",
    });
  }
  return await readStdin(signal);
}
