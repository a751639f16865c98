/**
 * The control of the experiment: attempts on the whole copy, one after the other in one process that stays. Most take
 * less time than Node.js needs to start.
 */
import { type ChildProcess, fork } from "node:child_process";
import { join } from "node:path";

const ATTEMPT_LIMIT_MS = 90_000;
const SERVE = "--serve-attempts";

interface Told {
  /** What the attempt found; absent: nothing. */
  readonly caught?: string;
}

export class Control {
  readonly #folder: string;
  #child: ChildProcess | undefined;
  #last: Promise<unknown> = Promise.resolve();
  /** The copy does not change, and many mutants name the same test. */
  readonly #passed = new Set<string>();

  constructor(folder: string) {
    this.#folder = folder;
  }

  /** What the attempt finds in the whole copy; undefined is good. */
  attempt(name: string): Promise<string | undefined> {
    if (this.#passed.has(name)) return Promise.resolve(undefined);
    const found = this.#last.then(async () => {
      const caught = this.#passed.has(name) ? undefined : await this.#ask(name);
      if (caught === undefined) this.#passed.add(name);
      return caught;
    });
    this.#last = found;
    return found;
  }

  close(): void {
    this.#child?.kill("SIGKILL");
    this.#child = undefined;
  }

  #ask(name: string): Promise<string | undefined> {
    const child = (this.#child ??= this.#start());
    return new Promise((resolve) => {
      const end = (caught: string | undefined): void => {
        clearTimeout(timer);
        child.off("message", tell).off("exit", leave);
        if (caught !== undefined) this.close(); // what it left behind is not for the next one
        resolve(caught);
      };
      const tell = (told: unknown): void => end((told as Told).caught);
      const leave = (code: number | null): void => end(`the process ended with ${code}`);
      const timer = setTimeout(() => end("the run does not end"), ATTEMPT_LIMIT_MS);
      child.on("message", tell).on("exit", leave);
      child.send(name);
    });
  }

  #start(): ChildProcess {
    const stdio = ["ignore", "ignore", "inherit", "ipc"] as const;
    return fork(join(this.#folder, "test/mutants/control.ts"), [SERVE], { cwd: this.#folder, stdio: [...stdio] });
  }
}

async function serve(): Promise<void> {
  const { attempt } = await import("./killers.ts");
  const make = async (name: string): Promise<Told> => {
    try {
      await attempt(name);
      return {};
    } catch (error) {
      return { caught: error instanceof Error ? (error.message.split("\n")[0] ?? "") : String(error) };
    }
  };
  process.on("disconnect", () => process.exit(0));
  process.on("message", (name: string) => void make(name).then((told) => process.send?.(told)));
}

if (import.meta.main && process.argv[2] === SERVE) await serve();
