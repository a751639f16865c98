/**
 * The address of a moment: system, number of nodes, seed, time and orders, in the URL's fragment. Whoever opens it sees the same moment.
 *
 *   #raft?nodes=3&seed=7&at=4200&orders=1500-ask-write,2400-stop-1,3100-cut-2-3
 */
import type { Order, TimedOrder } from "../../src/sim/steered-run.ts";

export interface Permalink {
  readonly system: string;
  readonly size: number;
  readonly seed: number;
  readonly atMs: number;
  readonly orders: readonly TimedOrder[];
}

/** What the address may name. */
export interface SystemInfo {
  readonly id: string;
  readonly sizes: readonly number[];
  readonly beginsAtMs: number;
  readonly requests: readonly { readonly what: string }[];
}

/** An address that says nothing that can be shown. The message is for the reader. */
export class InvalidPermalink extends Error {}

export const ORDERS_MAX = 500;
/** A replay of so much time takes some seconds. */
export const AT_MS_MAX = 600_000;

export function formatPermalink({ system, size, seed, atMs, orders }: Permalink): string {
  const parts = [`nodes=${size}`, `seed=${seed}`, `at=${Math.ceil(atMs * 1_000) / 1_000}`];
  if (orders.length > 0) parts.push(`orders=${orders.map(formatOrder).join(",")}`);
  return `#${system}?${parts.join("&")}`;
}

function formatOrder({ atMs, order }: TimedOrder): string {
  const { type, ...rest } = order;
  return [atMs, type, ...Object.values(rest).map(String)].join("-");
}

/** Throws `InvalidPermalink`. Undefined: the address names no system, so the list of systems is shown. */
export function parsePermalink(fragment: string, systems: readonly SystemInfo[]): Permalink | undefined {
  const [name = "", query = ""] = fragment.replace(/^#/, "").split("?", 2);
  if (name === "") return undefined;
  const system = systems.find(({ id }) => id === name);
  if (system === undefined) throw new InvalidPermalink(`There is no system “${name}” here.`);
  const fields = new Map(query.split("&").map((part) => part.split("=", 2) as [string, string | undefined]));
  const whole = (field: string, otherwise: number, max: number): number => {
    const text = fields.get(field);
    return text === undefined ? otherwise : numberIn(text, field, max);
  };
  const size = whole("nodes", system.sizes[0] ?? 3, 99);
  if (!system.sizes.includes(size)) throw new InvalidPermalink(`“${name}” has no page with ${size} nodes.`);
  const text = fields.get("orders") ?? "";
  const orders = text === "" ? [] : text.split(",").map((one) => parseOrder(one, size, system));
  if (orders.length > ORDERS_MAX) throw new InvalidPermalink(`The address has more than ${ORDERS_MAX} orders.`);
  if (orders.some(({ atMs }, i) => atMs < (orders[i - 1]?.atMs ?? 0))) {
    throw new InvalidPermalink("The orders in the address are not in the order of their times.");
  }
  return {
    system: name,
    size,
    seed: whole("seed", 1, 2 ** 32 - 1),
    atMs: whole("at", system.beginsAtMs, AT_MS_MAX),
    orders,
  };
}

function numberIn(text: string, what: string, max: number): number {
  const value = /^\d{1,10}(\.\d{1,3})?$/.test(text) ? Number(text) : Number.NaN;
  if (!(value <= max))
    throw new InvalidPermalink(`In the address, “${what}” must be a number up to ${max}, not “${text}”.`);
  return value;
}

function parseOrder(text: string, size: number, { requests }: SystemInfo): TimedOrder {
  const [time = "", type = "", first = "", second = "", third = ""] = text.split("-");
  const bad = (): never => {
    throw new InvalidPermalink(`The address has an order that nobody understands: “${text}”.`);
  };
  const node = (field: string): number => (/^\d+$/.test(field) && +field >= 1 && +field <= size ? +field : bad());
  const atMs = Math.floor(numberIn(time, "time of an order", AT_MS_MAX));
  const link = (): { readonly a: number; readonly b: number } => {
    const [a, b] = [node(first), node(second)];
    return a === b ? bad() : { a, b };
  };
  const order = ((): Order => {
    switch (type) {
      case "stop":
      case "start":
      case "pause":
      case "resume":
      case "isolate":
      case "rejoin":
        return { type, node: node(first) };
      case "cut":
      case "heal":
        return { type, ...link() };
      case "hold":
        return { type, ...link(), forMs: numberIn(third, "delay", AT_MS_MAX) };
      case "lose":
        return { type, packet: numberIn(first, "message", 2 ** 32) };
      case "ask":
        return requests.some(({ what }) => what === first) ? { type, what: first } : bad();
      default:
        return bad();
    }
  })();
  return { atMs, order };
}
