/** The event log, newest first. Each event links to its point in time and to the code behind its rule. */
import { type CodeExcerpt, type RuleName, rules } from "../rules.ts";
import type { LogEvent } from "../systems/system.ts";
import { button, html } from "./dom.ts";

const SHOWN = 60;

export class EventLog {
  readonly element = html("ol", { class: "story" });
  readonly #seek: (atMs: number) => void;
  readonly #showRule: (rule: RuleName) => void;
  #log: readonly LogEvent[] = [];
  #count = 0;

  constructor(actions: { readonly seek: (atMs: number) => void; readonly showRule: (rule: RuleName) => void }) {
    this.#seek = actions.seek;
    this.#showRule = actions.showRule;
  }

  /** `log` is append-only, except that a rewind replaces it with a new array. */
  draw(log: readonly LogEvent[], fromMs: number): void {
    if (log !== this.#log) {
      this.element.replaceChildren();
      this.#log = log;
      this.#count = 0;
    }
    for (; this.#count < log.length; this.#count++) {
      const event = log[this.#count];
      if (event !== undefined && event.atMs >= fromMs) this.element.prepend(this.#item(event));
    }
    while (this.element.childElementCount > SHOWN) this.element.lastElementChild?.remove();
  }

  #item({ atMs, text, tone, rule }: LogEvent): HTMLLIElement {
    const time = button(timeText(atMs), () => this.#seek(atMs), { class: "time", title: "Seek to this event" });
    const item = html("li", { class: tone }, time, html("span", {}, text));
    if (rule !== undefined) {
      item.append(
        " ",
        button("why", () => this.#showRule(rule), { class: "why", title: rules[rule].summary }),
      );
    }
    return item;
  }
}

/** Shows a rule and the code that implements it. */
export class RuleDialog {
  readonly element = html("dialog", { class: "rule", "aria-label": "The rule and its code" });
  readonly #excerpts: Readonly<Record<string, CodeExcerpt>>;

  constructor(excerpts: Readonly<Record<string, CodeExcerpt>>) {
    this.#excerpts = excerpts;
    this.element.addEventListener("click", ({ target }) => {
      if (target === this.element) this.element.close();
    });
  }

  show(name: RuleName): void {
    const place = this.#excerpts[name];
    const lines = (place?.code ?? []).map((line, i) =>
      html("div", {}, html("span", { class: "number" }, `${(place?.line ?? 0) + i}`), `${line}\n`),
    );
    this.element.replaceChildren(
      html("p", {}, rules[name].summary),
      html("p", { class: "path" }, place === undefined ? "" : `${place.path}:${place.line}`),
      html("pre", { tabindex: 0 }, ...lines),
      button("Close", () => this.element.close()),
    );
    this.element.showModal();
  }
}

export function timeText(ms: number): string {
  return `${(ms / 1_000).toFixed(2)} s`;
}
