/** The playback controls, and the controls that start a new run with another seed or node count. */

import { speeds } from "../systems/system.ts";
import { button, html, set, write } from "./dom.ts";
import { timeText } from "./event-log.ts";
import { formatPermalink, nextSeed } from "./permalink.ts";
import type { Player } from "./player.ts";

export class Controls {
  readonly element: HTMLElement;
  readonly #player: Player;
  readonly #play: HTMLButtonElement;
  readonly #time = html("output", { class: "clock" });

  constructor(player: Player, actions: { readonly address: () => string; readonly go: (address: string) => void }) {
    this.#player = player;
    this.#play = button("Play", () => player.toggle(), { class: "play", title: "Key: Space" });
    const speed = html("input", {
      type: "range",
      min: 0,
      max: speeds.length - 1,
      step: 1,
      value: speeds.indexOf(player.speed),
    });
    speed.addEventListener("input", () => {
      player.speed = speeds[Number(speed.value)] ?? player.speed;
    });
    const size = html(
      "select",
      { id: "size", title: "Starts a new run" },
      ...player.system.sizes
        .toSorted((a, b) => a - b)
        .map((count) => html("option", { value: count, selected: count === player.size }, `${count} nodes`)),
    );
    const begin = (seed: number): void => {
      const { beginsAtMs: atMs, id: system } = player.system;
      actions.go(formatPermalink({ system, size: Number(size.value), seed, atMs, commands: [] }));
    };
    size.addEventListener("change", () => begin(player.seed));
    const copy = button(
      "Copy link",
      () => {
        const address = actions.address();
        const showFeedback = (text: string): void => {
          write(copy, text);
          setTimeout(() => write(copy, "Copy link"), 1_500);
        };
        if (navigator.clipboard === undefined) showFeedback("Copy the URL instead");
        else
          navigator.clipboard.writeText(address).then(
            () => showFeedback("Copied"),
            () => showFeedback("Copy the URL instead"),
          );
      },
      { title: "The link contains the seed and all your actions" },
    );
    this.element = html(
      "div",
      { class: "controls", role: "toolbar", "aria-label": "Playback" },
      button("Back", () => player.back(), { title: "Go to the previous event. Key: ←" }),
      this.#play,
      button("Step", () => player.step(), { title: "Go to the next event. Key: →" }),
      this.#time,
      html("label", {}, "Speed ", speed),
      html("span", { class: "space" }),
      html("label", {}, "Start with ", size),
      button("New run", () => begin(nextSeed(player.seed)), {
        id: "new-run",
        title: `Restart with another seed, which changes the timeouts. The current seed is ${player.seed}`,
      }),
      copy,
    );
  }

  draw(): void {
    const { nowMs, hash } = this.#player.exhibit.run;
    const { destinationMs, isPlaying, isBusy } = this.#player;
    write(this.#play, isPlaying || destinationMs !== undefined ? "Stop" : "Play");
    write(
      this.#time,
      destinationMs === undefined ? timeText(nowMs) : `${timeText(nowMs)} → ${timeText(destinationMs)}`,
    );
    set(this.#time, { "aria-busy": `${isPlaying || isBusy}` }); // or a screen reader would read every frame
    if (!isPlaying) set(this.#time, { title: `Simulated time. Hash of the run so far: ${hash}` });
  }
}
