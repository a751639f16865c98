/**
 * Reads a password: twice and without echo on a terminal, otherwise from stdin. Never from an argument, because other
 * users of the machine can see a process's arguments, and the shell saves them in its history.
 */
import type { CommandContext } from "../context.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { readStdinText } from "../stdin.ts";

/** `what` ends the question "Password …: ", for example "of anna". An existing secret is asked for once. */
export async function readSecret(
  { signal }: CommandContext,
  what: string,
  { isNew = true }: { readonly isNew?: boolean } = {},
): Promise<string> {
  if (!process.stdin.isTTY) {
    const text = await readStdinText(signal);
    const secret = text.replace(/\r?\n$/, ""); // `echo` adds one
    if (secret !== "") return secret;
    throw new CliFailure("usage", `Cannot read the ${what}: stdin is empty`, { next: "pipe it in, or use a terminal" });
  }
  if (!isNew) return await prompt(`Enter the ${what}: `, signal);
  const first = await prompt(`New ${what}: `, signal);
  if (first === (await prompt("Retype it: ", signal))) return first;
  throw new CliFailure("usage", `Cannot set the ${what}: the two entries differ`, { next: "try again" });
}

async function prompt(question: string, signal: AbortSignal): Promise<string> {
  const { stdin, stderr } = process;
  signal.throwIfAborted();
  stderr.write(question);
  const line = new HiddenLine();
  const end = Promise.withResolvers<void>();
  const onData = (chunk: Buffer): void => {
    const state = line.type(chunk.toString());
    if (state === "interrupted") process.kill(process.pid, "SIGINT"); // raw mode keeps Ctrl-C from the terminal
    if (state === "complete") end.resolve();
  };
  const onAbort = (): void => end.reject(signal.reason);
  signal.addEventListener("abort", onAbort, { once: true });
  stdin.setRawMode(true).on("data", onData).resume();
  try {
    await end.promise;
    return line.text;
  } finally {
    signal.removeEventListener("abort", onAbort);
    stdin.off("data", onData).setRawMode(false).pause();
    stderr.write("\n");
  }
}

/** A line that is typed in raw mode, where the keys for editing arrive as characters. */
export class HiddenLine {
  readonly #characters: string[] = [];

  get text(): string {
    return this.#characters.join("");
  }

  type(keys: string): "open" | "complete" | "interrupted" {
    for (const key of keys) {
      switch (key) {
        case "\r":
        case "\n":
        case "\u0004": // Ctrl-D
          return "complete";
        case "\u0003": // Ctrl-C
          return "interrupted";
        case "\u0008":
        case "\u007f": // backspace
          this.#characters.pop();
          break;
        case "\u0015": // Ctrl-U
          this.#characters.length = 0;
          break;
        default:
          this.#characters.push(key);
      }
    }
    return "open";
  }
}

/** The next step after a failed login. It is the same for an unknown user, as the node's response is. */
export const afterWrongPassword = (): string =>
  `check the name and the password; an administrator sets a new one with ${clusterHint("user password NAME")}`;
