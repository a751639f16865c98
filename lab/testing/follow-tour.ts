/**
 * Carries out the text of a task, sentence by sentence, with only what a user can see and press. A sentence that it does
 * not know is an error, so the tests of a tour cannot differ from what the page says.
 */

/** What the page shows. */
export interface Screen {
  readonly nowMs: number;
  readonly nodes: readonly { readonly node: number; readonly role: string; readonly fact: string }[];
  /** The oldest first. */
  readonly events: readonly { readonly atMs: number; readonly text: string }[];
  readonly tasksDone: number;
}

export interface User {
  look(): Promise<Screen>;
  /** Rejects if the page has no such button. */
  press(label: string): Promise<void>;
  select(node: number): Promise<void>;
  /** Lets a moment of real time pass. Rejects if playback is stopped. */
  wait(): Promise<void>;
}

/** No task takes longer, in simulated time. */
const PATIENCE_MS = 60_000;

/** How a user recognizes what the text names: by a node's label, or by an event in the log. */
const labels: Readonly<Record<string, RegExp>> = {
  "a node": /^(?!down|removed)/,
  "a node that has blobs": /, [1-9]\d* blobs$/,
  "a node that leads a tablet": /^leads/,
  "a leader": /^leader/,
  "the leader": /^leader/,
  "the new leader too": /^leader/,
  "that one as well": /^leader/,
  "a leading proposer": /^leading proposer/,
  "the leading proposer": /^leading proposer/,
  "the coordinator": /^coordinator/,
  "the node that runs the saga": /^runs the saga/,
};
const events: Readonly<Record<string, RegExp>> = {
  "a new leader": /It becomes leader/,
  "a new leader of that tablet": /is the new leader of tablet/,
  "a new one": /^Phase 2: proposer/,
  "the log says “proposes”": / proposes /,
  "a tablet votes yes": /votes yes/,
  "a tablet splits": /is split into/,
  "a node requests the hotel": /requests the hotel/,
  "a node finishes a map task": /^Node (\d) finishes map/,
};

/** Sentences that ask only to watch until the task is done. */
const WATCHING = /^(?:Watch |Leave the node down |Wait for (?:the response|both responses)\.|Wait a few seconds\.)|\?$/;

export class TourFollower {
  readonly #user: User;
  /** The time of the last action. */
  #sinceMs = 0;
  /** The node of the last action or awaited event. */
  #node = 0;

  constructor(user: User) {
    this.#user = user;
  }

  /** Does the task with this index, and waits until it is ticked. */
  async complete(index: number, text: string): Promise<void> {
    await this.follow(text);
    await this.#until(`the end of task ${index + 1}, “${text}”`, ({ tasksDone }) => tasksDone > index);
  }

  async follow(text: string): Promise<void> {
    for (const sentence of text.split(/(?<=[.?]) /)) if (!WATCHING.test(sentence)) await this.#do(sentence);
  }

  async #do(sentence: string): Promise<void> {
    const [, verb = "", object = ""] = /^(Press “Step” until|Wait for|Wait until|\w+) (.*)\.$/.exec(sentence) ?? [];
    const [, button, manner = ""] = /^“(.+?)”( twice| again| while that node is down|, which .*)?$/.exec(object) ?? [];
    const [label, event] = [labels[object], events[object]];
    if (verb === "Press" && button !== undefined) {
      for (let i = manner === " twice" ? 2 : 1; i > 0; i--) await this.#press(button);
    } else if (verb === "Press “Step” until" && event !== undefined) {
      await this.#untilLogged(event, () => this.#user.press("Step"));
    } else if (verb.startsWith("Wait") && event !== undefined) await this.#untilLogged(event);
    else if (verb === "Wait for" && label !== undefined) {
      await this.#until(object, (screen) => nodesWith(screen, label).length > 0);
    } else if (sentence === "Restart all crashed nodes.") {
      for (const node of nodesWith(await this.#user.look(), /^(?:down|removed)/)) await this.#actOn(node, "Restart");
    } else if (sentence === "Crash that node." || sentence === "Reconnect the isolated node.") {
      await this.#actOn(this.#node, verb);
    } else if (["Select", "Crash", "Isolate"].includes(verb) && label !== undefined) {
      const [node] = nodesWith(await this.#user.look(), label);
      if (node === undefined) throw new Error(`Cannot follow “${sentence}”: the page shows no such node`);
      await (verb === "Select" ? this.#user.select(node) : this.#actOn(node, verb));
    } else throw new Error(`Cannot follow “${sentence}”: add its meaning to follow-tour.ts`);
  }

  async #actOn(node: number, button: string): Promise<void> {
    this.#node = node;
    await this.#user.select(node);
    await this.#press(button);
  }

  async #press(button: string): Promise<void> {
    this.#sinceMs = (await this.#user.look()).nowMs;
    await this.#user.press(button);
  }

  async #untilLogged(pattern: RegExp, next?: () => Promise<void>): Promise<void> {
    const isLogged = (screen: Screen): boolean => {
      const event = screen.events.find(({ atMs, text }) => atMs > this.#sinceMs && pattern.test(text));
      this.#node = Number(pattern.exec(event?.text ?? "")?.[1] ?? this.#node);
      return event !== undefined;
    };
    await this.#until(String(pattern), isLogged, next);
  }

  async #until(what: string, isThere: (screen: Screen) => boolean, next = () => this.#user.wait()): Promise<void> {
    let screen = await this.#user.look();
    for (const endMs = screen.nowMs + PATIENCE_MS; !isThere(screen); screen = await this.#user.look()) {
      if (screen.nowMs > endMs) {
        const log = screen.events.slice(-30).map(({ atMs, text }) => `${Math.round(atMs)} ${text}`);
        throw new Error(`Waited in vain for ${what}\n${log.join("\n")}`);
      }
      await next();
    }
  }
}

export function nodesWith({ nodes }: Screen, label: RegExp): readonly number[] {
  return nodes.flatMap(({ node, role, fact }) => (label.test(`${role}, ${fact}`) ? [node] : []));
}
