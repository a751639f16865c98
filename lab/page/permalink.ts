/**
 * A permalink encodes a run in the URL fragment: system, node count, seed, time and the user's commands (`commands`).
 * Opening it reproduces the same state.
 *
 * Example: `#raft?nodes=3&seed=7&at=4200&commands=1500-request-write,2400-stop-1,3100-cut-2-3`
 */
import type { SimCommand, TimedCommand } from "../../src/sim/steered-run.ts";

export interface Permalink {
  readonly system: string;
  readonly size: number;
  readonly seed: number;
  readonly atMs: number;
  readonly commands: readonly TimedCommand[];
}

/** The properties of a system that a permalink is validated against. */
export interface SystemInfo {
  readonly id: string;
  readonly sizes: readonly number[];
  readonly nodesMax?: number;
  readonly beginsAtMs: number;
  readonly requests: readonly { readonly what: string }[];
}

/** An invalid permalink. The message is shown to the user. */
export class InvalidPermalink extends Error {}

/** The latest time that a permalink can name: 115 days, which no playback reaches. */
const AT_MS_MAX = 9_999_999_999;
const SEED_MAX = 2 ** 32 - 1;

/** Returns the first time from `ms` on that a permalink can name, which is a whole microsecond. */
export function nameableMs(ms: number): number {
  const micros = Math.round(ms * 1_000);
  return (micros / 1_000 < ms ? micros + 1 : micros) / 1_000;
}

export const nextSeed = (seed: number): number => (seed % SEED_MAX) + 1;

export function formatPermalink({ system, size, seed, atMs, commands }: Permalink): string {
  const parts = [`nodes=${size}`, `seed=${seed}`, `at=${nameableMs(atMs)}`];
  if (commands.length > 0) parts.push(`commands=${commands.map(formatCommand).join(",")}`);
  return `#${system}?${parts.join("&")}`;
}

function formatCommand({ atMs, command }: TimedCommand): string {
  const { type, ...rest } = command;
  return [atMs, type, ...Object.values(rest).map(String)].join("-");
}

/** Returns undefined if the fragment names no system. Throws `InvalidPermalink` if it is malformed. */
export function parsePermalink(fragment: string, systems: readonly SystemInfo[]): Permalink | undefined {
  const [name = "", query = ""] = fragment.replace(/^#/, "").split("?", 2);
  if (name === "") return undefined;
  const system = systems.find(({ id }) => id === name);
  if (system === undefined) throw new InvalidPermalink(`Unknown system “${name}”.`);
  const fields = new Map(query.split("&").map((part) => part.split("=", 2) as [string, string | undefined]));
  const numberField = (field: string, fallback: number, max: number): number => {
    const text = fields.get(field);
    return text === undefined ? fallback : numberIn(text, field, max);
  };
  const size = numberField("nodes", system.sizes[0] ?? 3, 99);
  if (!system.sizes.includes(size)) throw new InvalidPermalink(`“${name}” does not support ${size} nodes.`);
  const text = fields.get("commands") ?? "";
  const commands = text === "" ? [] : text.split(",").map((one) => parseCommand(one, system.nodesMax ?? size, system));
  if (commands.some(({ atMs }, i) => atMs < (commands[i - 1]?.atMs ?? 0))) {
    throw new InvalidPermalink("The commands in the URL are not in chronological order.");
  }
  return {
    system: name,
    size,
    seed: numberField("seed", 1, SEED_MAX),
    atMs: numberField("at", system.beginsAtMs, AT_MS_MAX),
    commands,
  };
}

function numberIn(text: string, what: string, max: number): number {
  const value = /^\d{1,10}(\.\d{1,3})?$/.test(text) ? Number(text) : Number.NaN;
  if (!(value <= max))
    throw new InvalidPermalink(`In the URL, “${what}” must be a number up to ${max}, not “${text}”.`);
  return value;
}

function parseCommand(text: string, size: number, { requests }: SystemInfo): TimedCommand {
  const [time = "", type = "", first = "", second = "", third = ""] = text.split("-");
  const bad = (): never => {
    throw new InvalidPermalink(`The URL has an invalid command: “${text}”.`);
  };
  const node = (field: string): number => (/^\d+$/.test(field) && +field >= 1 && +field <= size ? +field : bad());
  const atMs = Math.floor(numberIn(time, "command time", AT_MS_MAX));
  const link = (): { readonly a: number; readonly b: number } => {
    const [a, b] = [node(first), node(second)];
    return a === b ? bad() : { a, b };
  };
  const command = ((): SimCommand => {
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
      case "request":
        return requests.some(({ what }) => what === first) ? { type, what: first } : bad();
      default:
        return bad();
    }
  })();
  return { atMs, command };
}
