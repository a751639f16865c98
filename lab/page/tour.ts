/** The guided tour: a sequence of tasks, each followed by an explanation. */
import type { Exhibit, System, Task } from "../systems/system.ts";
import { html } from "./dom.ts";

export class Tour {
  readonly element = html("section", { class: "tour", "aria-live": "polite" });
  readonly #tasks: readonly Task[];
  #done = 0;

  constructor(tasks: readonly Task[]) {
    this.#tasks = tasks;
    this.#render();
    if (tasks.length === 0) this.element.hidden = true;
  }

  check(exhibit: Exhibit): void {
    const task = this.#tasks[this.#done];
    if (task?.isDone(exhibit) !== true) return;
    this.#done++;
    this.#render();
  }

  #render(): void {
    const items = this.#tasks.slice(0, this.#done + 1).map(({ text, lesson }, i) => {
      if (i === this.#done) return html("li", { class: "now", "aria-current": "step" }, text);
      return html("li", { class: "done" }, text, html("p", {}, lesson));
    });
    // Collapse earlier explanations, which would otherwise push the event log off the screen.
    const earlier = items.splice(0, Math.max(0, this.#done - 1));
    const folded = html("details", {}, html("summary", {}, "Earlier tasks"), html("ol", {}, ...earlier));
    folded.hidden = earlier.length === 0;
    const title =
      this.#done === this.#tasks.length ? "Tour complete" : `Try it: ${this.#done + 1} of ${this.#tasks.length}`;
    this.element.replaceChildren(html("h2", {}, title), folded, html("ol", { start: earlier.length + 1 }, ...items));
  }
}

/** Returns the collapsed glossary, if the system has one. */
export function glossaryOf({ name, words }: System): readonly HTMLElement[] {
  if (words === undefined) return [];
  const lines = words.flatMap(([word, meaning]) => [html("dt", {}, word), html("dd", {}, meaning)]);
  const summary = html("summary", {}, `New to ${name}? Terms and symbols`);
  return [html("details", { class: "words" }, summary, html("dl", {}, ...lines))];
}
