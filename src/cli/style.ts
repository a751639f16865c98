/**
 * Decides once per stream whether to use color and redraw lines. Precedence for color: FORCE_COLOR, then NO_COLOR
 * (no-color.org), then TERM=dumb, then whether the stream is a terminal. Redrawing requires a terminal that is not
 * dumb, and no CI; it does not depend on color.
 */
import { styleText } from "node:util";

export interface StreamTraits {
  readonly isTTY?: boolean | undefined;
  readonly columns?: number | undefined;
}

export interface Style {
  readonly color: boolean;
  /** True if lines may be redrawn in place. */
  readonly live: boolean;
  /** The number of columns to fit into; undefined: cut nothing. */
  readonly width: number | undefined;
  ok(text: string): string;
  warn(text: string): string;
  bad(text: string): string;
  dim(text: string): string;
  strong(text: string): string;
  accent(text: string): string;
}

type Environment = Readonly<Record<string, string | undefined>>;
type Format = Parameters<typeof styleText>[0];

export function supportsColor(env: Environment, stream: StreamTraits): boolean {
  const forced = env["FORCE_COLOR"];
  if (forced !== undefined) return forced !== "0" && forced !== "false";
  const disabled = env["NO_COLOR"];
  if (disabled !== undefined && disabled !== "") return false;
  if (env["TERM"] === "dumb") return false;
  return stream.isTTY === true;
}

export function supportsRedraw(env: Environment, stream: StreamTraits): boolean {
  const ci = env["CI"];
  const inCi = ci !== undefined && ci !== "" && ci !== "0" && ci !== "false";
  return stream.isTTY === true && env["TERM"] !== "dumb" && !inCi;
}

export function createStyle(env: Environment, stream: StreamTraits): Style {
  const color = supportsColor(env, stream);
  const paint =
    (format: Format) =>
    (text: string): string =>
      color && text !== "" ? styleText(format, text, { validateStream: false }) : text;
  return {
    color,
    live: supportsRedraw(env, stream),
    width: stream.isTTY === true ? terminalWidth(env, stream) : undefined,
    ok: paint("green"),
    warn: paint("yellow"),
    bad: paint(["red", "bold"]),
    dim: paint("dim"),
    strong: paint("bold"),
    accent: paint("cyan"),
  };
}

function terminalWidth(env: Environment, stream: StreamTraits): number {
  const configured = Number(env["COLUMNS"]);
  if (Number.isInteger(configured) && configured > 0) return configured;
  return stream.columns !== undefined && stream.columns > 0 ? stream.columns : 80;
}
