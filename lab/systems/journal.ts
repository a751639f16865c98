/**
 * The event log of a run, and its progress in the guided tour.
 *
 * lab/state-from-run. Whatever a page shows follows from the seed, the commands and the time, and never from when it
 *     was drawn. So tasks are checked when an event is logged, and a permalink needs no position in the tour.
 */
import type { SimCommand } from "../../src/sim/steered-run.ts";
import type { RuleName } from "../rules.ts";
import { commandText } from "./command-text.ts";
import type { Fact, LogEvent, Run, SeenFact, Task, Tone } from "./system.ts";

export type Emit = (text: string, tone?: Tone, rule?: RuleName, fact?: Fact) => void;

export class Journal {
  readonly log: LogEvent[] = [];
  tasksDone = 0;
  readonly #tasks: readonly Task[];
  readonly #run: () => Run;
  readonly #facts: SeenFact[] = [];
  /** The number of facts before the current task. */
  #earlier = 0;
  readonly #once = new Set<string>();

  constructor(tasks: readonly Task[], run: () => Run) {
    this.#tasks = tasks;
    this.#run = run;
  }

  readonly emit: Emit = (text, tone = "plain", rule, fact) => {
    this.log.push({ atMs: this.#run().nowMs, text, tone, rule });
    if (fact !== undefined) this.#note(fact);
  };

  /** Logs only the first event with this key. Nodes repeat requests until they succeed. */
  emitOnce(key: string, ...event: Parameters<Emit>): void {
    if (this.#once.has(key)) return;
    this.#once.add(key);
    this.emit(...event);
  }

  /** Logs what the user did. */
  command(command: SimCommand, isDone: boolean): void {
    const text = commandText(command, isDone);
    if (text === undefined) return;
    const isPower = command.type === "stop" || command.type === "start";
    this.emit(text, "plain", undefined, isPower ? { type: command.type, node: command.node } : undefined);
  }

  #note(fact: Fact): void {
    if (this.tasksDone === this.#tasks.length) return;
    const run = this.#run();
    const nodes = run.nodes();
    const off = nodes.flatMap(({ node, state }) => (state === "off" ? [node] : []));
    const on = nodes.flatMap(({ node, state }) => (state === "off" ? [] : [node]));
    const isolated = on.filter((node) => on.every((other) => other === node || run.isCut(node, other)));
    const last = { node: 0, previous: 0, job: 0, ...fact, off, isolated };
    this.#facts.push(last);
    const all = this.#facts;
    while (this.#tasks[this.tasksDone]?.isDone(all.slice(this.#earlier), all) === true) {
      this.tasksDone++;
      this.#earlier = all.length;
    }
  }
}

/** Returns the facts of one type. */
export function factsOf(facts: readonly SeenFact[], type: Fact["type"]): readonly SeenFact[] {
  return facts.filter((fact) => fact.type === type);
}

/** Returns the condition of a task that one fact completes. */
export function when(type: Fact["type"], holds: (fact: SeenFact) => boolean = () => true): Task["isDone"] {
  return (facts) => factsOf(facts, type).some(holds);
}

/** True if the fact's node has taken over from one that is down. */
export const replacesCrashed = ({ previous, off }: SeenFact): boolean => off.includes(previous);
