/**
 * The diagram: nodes in a circle, their links, and the messages in flight. Nodes and links can be selected with the
 * mouse or the keyboard. Clicking a message drops it.
 */
import type { Packet } from "../../src/sim/network/sim-connection.ts";
import { type Exhibit, type NodeView, type PacketView, packetView } from "../systems/system.ts";
import type { Selection } from "./choices.ts";
import { set, svg, write } from "./dom.ts";

export interface StageActions {
  select(selection: Selection | undefined): void;
  drop(packet: number): void;
}

export interface StageOptions {
  readonly size: number;
  /** Disables animation: messages are drawn halfway along their link. */
  readonly reducedMotion: boolean;
  readonly hasLinks: boolean;
}

interface Point {
  readonly x: number;
  readonly y: number;
}

const WIDTH = 760;
const HEIGHT = 320;
/** Nodes without links are drawn in one row. */
const ROW_HEIGHT = 130;
const NODE_RADIUS = 38;
const TIMER_RADIUS = 45;
const TIMER_LENGTH = 2 * Math.PI * TIMER_RADIUS;
/** The sideways offset of messages, so that those in opposite directions do not overlap. */
const LANE = 9;

export class Stage {
  readonly element: SVGSVGElement;
  readonly size: number;
  readonly #actions: StageActions;
  readonly #reducedMotion: boolean;
  readonly #positions: readonly Point[];
  readonly #links = new Map<string, SVGGElement>();
  readonly #nodes: readonly NodeDrawing[];
  readonly #packetLayer = svg("g", { class: "packets" });
  readonly #packets = new Map<string, PacketDrawing>();

  constructor({ size, reducedMotion, hasLinks }: StageOptions, actions: StageActions) {
    this.size = size;
    this.#actions = actions;
    this.#reducedMotion = reducedMotion;
    this.#positions = Array.from({ length: size }, (_, i) => (hasLinks ? positionOf(i, size) : positionInRow(i, size)));
    const linkLayer = svg("g");
    for (let a = 1; hasLinks && a <= size; a++) {
      for (let b = a + 1; b <= size; b++) {
        const link = this.#drawLink(a, b);
        this.#links.set(`${a}-${b}`, link);
        linkLayer.append(link);
      }
    }
    this.#nodes = this.#positions.map(
      (place, i) => new NodeDrawing(place, () => actions.select({ type: "node", node: i + 1 })),
    );
    this.element = svg(
      "svg",
      {
        viewBox: `0 0 ${WIDTH} ${hasLinks ? HEIGHT : ROW_HEIGHT}`,
        class: "stage",
        role: "group",
        "aria-label": "The cluster",
      },
      linkLayer,
      this.#packetLayer,
      ...this.#nodes.map(({ element }) => element),
    );
    this.element.addEventListener("click", ({ target }) => {
      if (target === this.element) actions.select(undefined);
    });
  }

  draw(exhibit: Exhibit, selection: Selection | undefined): void {
    const { run } = exhibit;
    for (const view of exhibit.nodeViews()) {
      this.#nodes[view.node - 1]?.draw(view, selection?.type === "node" && selection.node === view.node);
    }
    for (const [key, link] of this.#links) {
      const [a = 0, b = 0] = key.split("-").map(Number);
      const isSelected = selection?.type === "link" && selection.a === a && selection.b === b;
      set(link, {
        class: `link${run.isCut(a, b) ? " cut" : ""}${isSelected ? " selected" : ""}`,
        "aria-pressed": isSelected ? "true" : "false",
      });
    }
    this.#drawPackets(exhibit);
  }

  #drawPackets(exhibit: Exhibit): void {
    const { nowMs } = exhibit.run;
    const seen = new Set<string>();
    const waiting = new Set<string>();
    for (const packet of exhibit.run.packets()) {
      const view = packetView(packet, exhibit);
      if (view === undefined) continue;
      const line = `${packet.from}-${packet.to}`;
      if (packet.isWaiting && waiting.has(line)) continue; // one dot represents all messages queued at a cut link
      if (packet.isWaiting) waiting.add(line);
      const key = `${packet.number}`;
      seen.add(key);
      let drawing = this.#packets.get(key);
      if (drawing === undefined) {
        drawing = new PacketDrawing(view, () => this.#actions.drop(packet.number));
        this.#packets.set(key, drawing);
        this.#packetLayer.append(drawing.element);
      }
      drawing.move(this.#positionOf(packet, nowMs), packet.isWaiting);
    }
    for (const [key, { element }] of this.#packets) {
      if (seen.has(key)) continue;
      element.remove();
      this.#packets.delete(key);
    }
  }

  #positionOf({ from, to, sentMs, arrivesMs, isWaiting }: Packet, nowMs: number): Point {
    const start = this.#positions[from - 1] ?? { x: 0, y: 0 };
    const end = this.#positions[to - 1] ?? start;
    const way = arrivesMs <= sentMs ? 1 : Math.min(1, Math.max(0, (nowMs - sentMs) / (arrivesMs - sentMs)));
    const part = isWaiting ? 0.42 : this.#reducedMotion ? 0.5 : way;
    const [dx, dy] = [end.x - start.x, end.y - start.y];
    const length = Math.hypot(dx, dy);
    const edge = (TIMER_RADIUS + 8) / length;
    const at = edge + (1 - 2 * edge) * part;
    return { x: start.x + dx * at - (dy / length) * LANE, y: start.y + dy * at + (dx / length) * LANE };
  }

  #drawLink(a: number, b: number): SVGGElement {
    const [from = { x: 0, y: 0 }, to = from] = [this.#positions[a - 1], this.#positions[b - 1]];
    const ends = { x1: from.x, y1: from.y, x2: to.x, y2: to.y };
    const middle = { x: (from.x + to.x) / 2, y: (from.y + to.y) / 2 };
    const cross = svg("path", {
      class: "cross",
      d: "M-7-7 7 7M-7 7 7-7",
      transform: `translate(${middle.x} ${middle.y})`,
    });
    const link = svg(
      "g",
      { class: "link", role: "button", tabindex: 0, "aria-label": `Link between node ${a} and node ${b}` },
      svg("line", { class: "reach", ...ends }),
      svg("line", { class: "wire", ...ends }),
      cross,
    );
    pressable(link, () => this.#actions.select({ type: "link", a, b }));
    return link;
  }
}

class NodeDrawing {
  readonly element: SVGGElement;
  readonly #name = svg("text", { class: "name", y: -3 });
  readonly #fact = svg("text", { class: "fact", y: 14 });
  readonly #role = svg("text", { class: "role", y: NODE_RADIUS + 25 });
  readonly #timer = svg("circle", {
    class: "timer",
    r: TIMER_RADIUS,
    transform: "rotate(-90)",
    "stroke-dasharray": TIMER_LENGTH,
  });

  constructor({ x, y }: Point, press: () => void) {
    const body = svg("circle", { class: "body", r: NODE_RADIUS });
    this.element = svg(
      "g",
      { role: "button", tabindex: 0, transform: `translate(${x} ${y})` },
      this.#timer,
      body,
      this.#name,
      this.#fact,
      this.#role,
    );
    pressable(this.element, press);
  }

  draw({ name, state, role, fact, timer }: NodeView, isSelected: boolean): void {
    write(this.#name, name);
    write(this.#fact, fact);
    write(this.#role, role);
    const left = timer === undefined ? 0 : Math.round(timer * TIMER_LENGTH * 10) / 10;
    set(this.#timer, {
      "stroke-dashoffset": TIMER_LENGTH - left,
      visibility: timer === undefined ? "hidden" : undefined,
    });
    set(this.element, {
      class: `node ${state}${isSelected ? " selected" : ""}`,
      "aria-label": `Node ${name}: ${role}${fact === "" ? "" : `, ${fact}`}`,
      "aria-pressed": isSelected ? "true" : "false",
    });
  }
}

class PacketDrawing {
  readonly element: SVGGElement;

  constructor({ tone, label, text }: PacketView, press: () => void) {
    const isQuiet = tone === "quiet";
    this.element = svg(
      "g",
      { class: `packet ${tone}` },
      svg("title", {}, `${text} Click to drop it.`),
      svg("circle", { class: "reach", r: 14 }),
      svg("circle", { class: "dot", r: isQuiet ? 3 : 6.5 }),
      ...(label === "" ? [] : [svg("text", { y: -11 }, label)]),
    );
    this.element.addEventListener("click", press);
  }

  move({ x, y }: Point, isWaiting: boolean): void {
    this.element.setAttribute("transform", `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
    this.element.classList.toggle("waiting", isWaiting);
  }
}

function positionOf(i: number, size: number): Point {
  const angle = (2 * Math.PI * i) / size - Math.PI / 2;
  const radius = size % 2 === 0 ? 102 : 204 / (1 + Math.cos(Math.PI / size)); // the lowest nodes are at one height
  return { x: WIDTH / 2 + Math.cos(angle) * 270, y: TIMER_RADIUS + 4 + radius * (1 + Math.sin(angle)) };
}

function positionInRow(i: number, size: number): Point {
  return { x: (WIDTH * (i + 0.5)) / size, y: NODE_RADIUS + 16 };
}

/** Space on an element that is already selected is left to the page, where it starts and stops playback. */
function pressable(element: SVGElement, press: () => void): void {
  element.addEventListener("click", press);
  element.addEventListener("keydown", (event) => {
    const isSelected = element.getAttribute("aria-pressed") === "true";
    if (event.key !== "Enter" && (event.key !== " " || isSelected)) return;
    event.preventDefault();
    event.stopPropagation();
    press();
  });
}
