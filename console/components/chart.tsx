/** A time series chart, with cluster events as vertical markers. */

import type { JSX } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import type { ClusterEvent } from "../../src/api/node.ts";
import { formatClock } from "../data/format.ts";
import { useObservable } from "../data/observable.ts";
import { theme } from "../data/theme.ts";
import { isGood } from "./event-list.tsx";
import "uplot/dist/uPlot.min.css";

export interface Series {
  readonly name: string;
  /** The name of a CSS color variable, without the leading dashes. */
  readonly color: string;
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  readonly x: readonly number[];
  readonly series: readonly Series[];
  readonly events: readonly ClusterEvent[];
  readonly format: (value: number) => string;
  /** Restricts the y axis to integer ticks. */
  readonly isInteger?: boolean;
  /** Uses a base-10 logarithmic y axis. */
  readonly isLogarithmic?: boolean;
}

const HEIGHT = 132;
const powerBelow = (value: number): number => 10 ** Math.floor(Math.log10(Math.max(value, 0.01)));
const powerAbove = (value: number): number => 10 * powerBelow(Math.max(value, 0.01));
function powersIn(min: number, max: number): number[] {
  const powers: number[] = [];
  for (let power = powerBelow(min); power <= max * 1.001; power *= 10) powers.push(power);
  return powers;
}
const integerSteps = [1, 2, 5]
  .flatMap((step) => [0, 1, 2, 3, 4, 5].map((power) => step * 10 ** power))
  .sort((a, b) => a - b);

export function Chart({
  title,
  x,
  series,
  events,
  format,
  isInteger = false,
  isLogarithmic = false,
}: ChartProps): JSX.Element {
  const container = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const shown = useRef({ x, series, events });
  const colors = useObservable(theme);
  shown.current = { x, series, events };
  const data = (): uPlot.AlignedData =>
    [[...shown.current.x], ...shown.current.series.map(({ values }) => [...values])] as uPlot.AlignedData;

  // Create the plot once its width is known, with its data, so that the first render draws it only once.
  useLayoutEffect(() => {
    const element = container.current;
    if (element === null) return undefined;
    const observer = new ResizeObserver(([entry]) => {
      const width = Math.max(Math.floor(entry?.contentRect.width ?? 0), 100);
      const style = { title, series, format, isInteger, isLogarithmic };
      plot.current ??= createPlot(element, style, { width, data: data(), events: () => shown.current.events });
      if (plot.current.width !== width) plot.current.setSize({ width, height: HEIGHT });
    });
    observer.observe(element);
    return () => {
      observer.disconnect();
      plot.current?.destroy();
      plot.current = undefined;
    };
  }, [colors]); // the canvas does not follow CSS variables, so a theme change recreates it

  useLayoutEffect(() => plot.current?.setData(data()), [x]);

  return (
    <figure class="chart" aria-label={title}>
      <figcaption>
        <h3>{title}</h3>
        <span class="legend">
          {series.map(({ name, color, values }) => {
            const last = values.findLast((value) => value !== null);
            return (
              <span key={name}>
                <i class={`swatch ${color}`} />
                {name} <b>{last === undefined || last === null ? "–" : format(last)}</b>
              </span>
            );
          })}
        </span>
      </figcaption>
      <div ref={container} />
    </figure>
  );
}

interface Content {
  readonly width: number;
  readonly data: uPlot.AlignedData;
  readonly events: () => readonly ClusterEvent[];
}

function createPlot(
  element: HTMLElement,
  { title, series, format, isInteger, isLogarithmic }: Required<Omit<ChartProps, "x" | "events">>,
  { width, data, events }: Content,
): uPlot {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string): string => style.getPropertyValue(`--${name}`).trim();
  const axis = {
    stroke: color("quiet"),
    font: `11px ${style.fontFamily}`,
    grid: { stroke: color("line"), width: 1 },
    ticks: { show: false },
  };
  const options: uPlot.Options = {
    width,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, points: { size: 5 }, sync: { key: "time" }, drag: { x: false, y: false } },
    padding: [6, 18, 0, 0], // half a time label fits on the right
    scales: {
      x: { time: true },
      y: isLogarithmic
        ? { distr: 3, range: (_, min, max) => [powerBelow(min ?? 1), powerAbove(max ?? 1)] }
        : { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] },
    },
    axes: [
      {
        ...axis,
        size: 22,
        space: 42,
        incrs: [60, 120, 300],
        values: (_, times) => times.map((at) => formatClock(at * 1_000).slice(0, -3)),
      },
      {
        ...axis,
        size: isLogarithmic ? 54 : 40,
        space: 22,
        values: (_, values) =>
          values.map((value: number | null) => (value === null ? "" : value === 0 ? "0" : format(value))),
        ...(isInteger ? { incrs: integerSteps } : {}),
        ...(isLogarithmic ? { splits: (_, __, min, max) => powersIn(min, max) } : {}),
      },
    ],
    series: [
      {},
      ...series.map((curve) => ({
        label: curve.name,
        stroke: color(curve.color),
        width: 1.5,
        points: { show: false },
        spanGaps: false,
      })),
    ],
    hooks: {
      draw: [(plot) => drawEvents(plot, events(), { good: color("good"), bad: color("bad") })],
      setCursor: [(plot) => updateTooltip(plot, element, series, format)],
    },
  };
  const plot = new uPlot(options, data, element);
  plot.root.setAttribute("role", "img");
  plot.root.setAttribute("aria-label", title);
  return plot;
}

/** The event types drawn as markers. Drawing all types would hide the series. */
const drawn: ReadonlySet<ClusterEvent["type"]> = new Set([
  "leader-lost",
  "leader-won",
  "node-back",
  "disk-full",
  "tablet-split",
]);

function drawEvents(
  plot: uPlot,
  events: readonly ClusterEvent[],
  colors: { readonly good: string; readonly bad: string },
): void {
  const { ctx, bbox, scales } = plot;
  const { min = 0, max = 0 } = scales["x"] ?? {};
  ctx.save();
  ctx.lineWidth = devicePixelRatio;
  ctx.setLineDash([3 * devicePixelRatio, 3 * devicePixelRatio]);
  for (const event of events) {
    if (!drawn.has(event.type)) continue;
    const at = event.atMs / 1_000;
    if (at < (min ?? 0) || at > (max ?? 0)) continue;
    const x = plot.valToPos(at, "x", true);
    ctx.strokeStyle = isGood(event) ? colors.good : colors.bad;
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
  }
  ctx.restore();
}

/** Shows the values under the pointer. */
function updateTooltip(
  plot: uPlot,
  element: HTMLElement,
  series: readonly Series[],
  format: (value: number) => string,
): void {
  const { idx } = plot.cursor;
  const at = idx === null || idx === undefined ? undefined : plot.data[0][idx];
  const parts = series.map(({ name }, i) => {
    const value = plot.data[i + 1]?.[idx ?? -1];
    return `${name} ${value === null || value === undefined ? "–" : format(value)}`;
  });
  element.dataset["tip"] = at === undefined ? "" : `${formatClock(at * 1_000)}  ${parts.join("  ")}`;
}
