/**
 * The page of one system: the diagram, playback controls, actions on the selected node or link, the event log and the
 * tables.
 */
import type { SimHost } from "../../src/sim/world.ts";
import type { CodeExcerpt } from "../rules.ts";
import type { System } from "../systems/system.ts";
import { type Choice, choicesOf, type Selection } from "./choices.ts";
import { Controls } from "./controls.ts";
import { button, html, redraw, write } from "./dom.ts";
import { EventLog, RuleDialog } from "./event-log.ts";
import { Flights } from "./flights.ts";
import { formatPermalink, type Permalink } from "./permalink.ts";
import { Player } from "./player.ts";
import { Stage } from "./stage.ts";
import { Tables } from "./tables.ts";
import { helpOf, Tour } from "./tour.ts";

/** The redraw interval while seeking. Every redraw slows the seek down. */
const SEEK_FRAME_MS = 250;
/** The minimum interval between URL updates, which browsers rate-limit. */
const URL_INTERVAL_MS = 1_000;

export interface PageParts {
  readonly host: SimHost;
  readonly excerpts: Readonly<Record<string, CodeExcerpt>>;
  /** Navigates to a run with another seed or node count. */
  readonly go: (address: string) => void;
  readonly failed: (error: unknown) => void;
}

export class ExhibitPage {
  readonly element: HTMLElement;
  readonly player: Player;
  readonly #system: System;
  readonly #controls: Controls;
  readonly #eventLog: EventLog;
  readonly #tables = new Tables();
  readonly #flights: Flights;
  readonly #tour: Tour;
  readonly #actions = html("div", { class: "actions" });
  readonly #ruleDialog: RuleDialog;
  readonly #stop = new AbortController();
  readonly #failed: (error: unknown) => void;
  #stage: Stage;
  #selection: Selection | undefined;
  #actionsFor = "";
  #frameMs = 0;
  #addressMs = 0;
  #drawnMs = 0;
  #hash = location.hash;
  /** The last fragment that this page wrote. `main.ts` does not treat it as a navigation. */
  written = "";

  constructor(system: System, address: Permalink, parts: PageParts) {
    this.#system = system;
    this.#failed = (error) => {
      if (this.#stop.signal.aborted) return;
      this.#writeAddress();
      parts.failed(error);
    };
    this.player = new Player(system, address, { host: parts.host, failed: this.#failed });
    this.#ruleDialog = new RuleDialog(parts.excerpts);
    this.#stage = this.#newStage(address.size);
    this.#flights = new Flights((packet) => this.#drop(packet));
    this.#controls = new Controls(this.player, { address: () => this.#address(), go: parts.go });
    this.#eventLog = new EventLog({
      seek: (atMs) => {
        this.player.isPlaying = false;
        this.player.seek(atMs);
      },
      showRule: (rule) => this.#ruleDialog.show(rule),
    });
    this.#tour = new Tour(system.tasks(address.size));
    this.element = html(
      "main",
      { class: "exhibit" },
      html("header", {}, html("h1", {}, system.name), html("p", {}, system.summary)),
      html("div", { class: "left" }, this.#stage.element, this.#controls.element, this.#actions, this.#tables.element),
      html(
        "aside",
        {},
        ...helpOf(system),
        this.#tour.element,
        html("section", {}, html("h2", {}, "Event log"), this.#eventLog.element),
        ...(system.hasNetwork ? [this.#flights.element] : []),
      ),
      this.#ruleDialog.element,
    );
    addEventListener("keydown", (event) => this.#key(event), { signal: this.#stop.signal });
    const isNew = address.commands.length === 0 && address.atMs === system.beginsAtMs;
    this.player.isPlaying = isNew && !prefersReducedMotion();
    requestAnimationFrame((ms) => this.#frame(ms));
  }

  close(): void {
    this.#stop.abort();
    this.player.close();
  }

  #frame(ms: number): void {
    if (this.#stop.signal.aborted) return;
    try {
      if (this.player.destinationMs === undefined || ms - this.#drawnMs > SEEK_FRAME_MS) {
        this.#drawnMs = ms;
        this.#draw();
      }
    } catch (error) {
      this.#failed(error);
      return;
    }
    if (ms - this.#addressMs > URL_INTERVAL_MS && this.#writeAddress()) this.#addressMs = ms;
    this.player.frame(ms - this.#frameMs);
    this.#frameMs = ms;
    requestAnimationFrame((next) => this.#frame(next));
  }

  #draw(): void {
    const { exhibit, isPlaying } = this.player;
    const size = exhibit.nodeViews().length;
    if (size !== this.#stage.size) {
      const { element } = this.#stage;
      this.#stage = this.#newStage(size);
      element.replaceWith(this.#stage.element);
    }
    if (this.#selection?.type === "node" && this.#selection.node > size) this.#select(undefined); // after a rewind
    this.#stage.draw(exhibit, this.#selection);
    this.#controls.draw();
    this.#eventLog.draw(exhibit.journal.log, this.#system.beginsAtMs);
    this.#tables.draw(exhibit.tables());
    this.#flights.draw(exhibit, isPlaying);
    const isStopped = !isPlaying && this.player.destinationMs === undefined;
    this.#tour.draw(exhibit.journal.tasksDone, isStopped && this.#system.hasNetwork);
    this.#drawActions();
  }

  #newStage(size: number): Stage {
    return new Stage(
      { size, reducedMotion: prefersReducedMotion(), hasLinks: this.#system.hasNetwork },
      { select: (selection) => this.#select(selection), drop: (packet) => this.#drop(packet) },
    );
  }

  #drop(packet: number): void {
    this.player.submit({ type: "lose", packet });
  }

  /** Returns false if the URL cannot be updated now. */
  #writeAddress(): boolean {
    if (location.hash !== this.#hash) return false; // the user followed a link, and `hashchange` has not fired yet
    const address = formatPermalink(this.player.address);
    if (address !== this.written) {
      this.written = address;
      history.replaceState(null, "", address);
      this.#hash = location.hash;
    }
    return true;
  }

  #address(): string {
    return new URL(formatPermalink(this.player.address), location.href).href;
  }

  #select(selection: Selection | undefined): void {
    this.#selection = selection;
  }

  // ── Actions ──

  /** Rebuilds the buttons only when their actions change, so that keyboard focus is preserved. */
  #drawActions(): void {
    const choices = this.#choices();
    const key = JSON.stringify(choices);
    if (key === this.#actionsFor) return;
    this.#actionsFor = key;
    const selection = this.#selection;
    const title =
      selection === undefined
        ? `Select a node${this.#system.hasNetwork ? " or a link" : ""} to inject a fault.`
        : selection.type === "node"
          ? `Node ${selection.node}`
          : `Link between node ${selection.a} and node ${selection.b}`;
    redraw(
      this.#actions,
      html("span", { class: "subject" }, title),
      ...choices.map(({ label, key: letter, command }) =>
        button(label, () => this.player.submit(command), { title: `Key: ${letter.toUpperCase()}` }),
      ),
    );
  }

  #choices(): readonly Choice[] {
    return choicesOf(this.#system, this.player.exhibit.run, this.#selection);
  }

  #key(event: KeyboardEvent): void {
    if (event.ctrlKey || event.metaKey || event.altKey || this.#ruleDialog.element.open) return;
    // A control keeps the keys that it uses itself.
    const isOn = (selector: string): boolean => event.target instanceof Element && event.target.matches(selector);
    if (isOn("select") || (event.key === " " && isOn("button, summary"))) return;
    if (event.key.startsWith("Arrow") && isOn("input, .grid")) return;
    const { player } = this;
    if (event.key === " ") player.toggle();
    else if (event.key === "ArrowRight") player.step();
    else if (event.key === "ArrowLeft") player.back();
    else if (event.key === "Escape") this.#select(undefined);
    else if (/^[1-9]$/.test(event.key) && +event.key <= this.#stage.size)
      this.#select({ type: "node", node: +event.key });
    else {
      const choice = this.#choices().find(({ key }) => key === event.key.toLowerCase());
      if (choice === undefined) return;
      this.player.submit(choice.command);
    }
    event.preventDefault();
  }
}

const prefersReducedMotion = (): boolean => matchMedia("(prefers-reduced-motion: reduce)").matches;

/** Returns the page shown for an invalid permalink or a failed run. */
export function errorPage(text: string): HTMLElement {
  const line = html("p", { role: "alert" });
  write(line, text);
  return html(
    "main",
    { class: "problem" },
    html("h1", {}, "Cannot show this page"),
    line,
    html("p", {}, html("a", { href: "#" }, "See all systems")),
  );
}
