/** The guided tour: a sequence of tasks, each followed by an explanation. */
import type { System, Task } from "../systems/system.ts";
import { html, redraw } from "./dom.ts";

export class Tour {
  readonly element = html("section", { class: "tour", "aria-live": "polite" });
  readonly #tasks: readonly Task[];
  readonly #hint = html("p", { class: "note" }, "Playback is stopped. “Play” or “Step” lets time pass.");
  #done = -1;

  constructor(tasks: readonly Task[]) {
    this.#tasks = tasks;
  }

  /** `isHeld`: the task needs time to pass, and none does. */
  draw(done: number, isHeld: boolean): void {
    this.#hint.hidden = !isHeld || done === this.#tasks.length;
    if (done === this.#done) return;
    this.#done = done;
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
    redraw(
      this.element,
      html("h2", {}, title),
      folded,
      html("ol", { start: earlier.length + 1 }, ...items),
      this.#hint,
    );
  }
}

/** Returns the collapsed glossary, if the system has one, and the list of keys. */
export function helpOf({ name, words, requests, hasNetwork }: System): readonly HTMLElement[] {
  const keys: NonNullable<System["words"]> = [
    ["Space, ←, →", "Play or stop, go back, step."],
    ["1 to 9, Esc", "Select a node, or none. Tab and Enter also select links."],
    ["S", "Crash or restart the selected node."],
    ...(hasNetwork
      ? ([["P, C, D", "Pause a node, cut its links or one link, delay a link's messages."]] as const)
      : []),
    ...requests.map(({ key, label }) => [key.toUpperCase(), `${label}.`] as const),
  ];
  const folded = (title: string, terms: typeof keys): HTMLElement => {
    const lines = terms.flatMap(([term, meaning]) => [html("dt", {}, term), html("dd", {}, meaning)]);
    return html("details", { class: "words" }, html("summary", {}, title), html("dl", {}, ...lines));
  };
  return [
    ...(words === undefined ? [] : [folded(`New to ${name}? Terms and symbols`, words)]),
    folded("Keyboard", keys),
  ];
}
