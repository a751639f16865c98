/** The actions that a page offers for the selected node or link, and its client requests. */
import type { SimCommand } from "../../src/sim/steered-run.ts";
import type { Run, System } from "../systems/system.ts";

export type Selection =
  { readonly type: "node"; readonly node: number } | { readonly type: "link"; readonly a: number; readonly b: number };

export interface Choice {
  readonly label: string;
  readonly key: string;
  readonly command: SimCommand;
}

const HOLD_MS = 400;

export function choicesOf(system: System, run: Run, selection: Selection | undefined): readonly Choice[] {
  const requests = system.requests.map(
    ({ what, label, key }): Choice => ({ label, key, command: { type: "request", what } }),
  );
  if (selection === undefined) return requests;
  const faults = selection.type === "link" ? linkChoices(run, selection) : nodeChoices(system, run, selection.node);
  return [...faults, ...requests];
}

function linkChoices(run: Run, { a, b }: { readonly a: number; readonly b: number }): readonly Choice[] {
  const isCut = run.isCut(a, b);
  return [
    { label: isCut ? "Restore" : "Cut", key: "c", command: { type: isCut ? "heal" : "cut", a, b } },
    { label: "Delay messages", key: "d", command: { type: "hold", a, b, forMs: HOLD_MS } },
  ];
}

function nodeChoices({ hasNetwork }: System, run: Run, node: number): readonly Choice[] {
  const state = run.nodes()[node - 1]?.state;
  const [isOff, isPaused] = [state === "off", state === "paused"];
  const power: Choice = {
    label: isOff ? "Restart" : "Crash",
    key: "s",
    command: { type: isOff ? "start" : "stop", node },
  };
  if (!hasNetwork) return [power];
  const isIsolated = run.nodes().every((other) => other.node === node || run.isCut(node, other.node));
  const pause: Choice = {
    label: isPaused ? "Resume" : "Pause",
    key: "p",
    command: { type: isPaused ? "resume" : "pause", node },
  };
  return [
    power,
    ...(isOff ? [] : [pause]),
    {
      label: isIsolated ? "Reconnect" : "Isolate",
      key: "c",
      command: { type: isIsolated ? "rejoin" : "isolate", node },
    },
  ];
}
