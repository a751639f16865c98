/** The background tasks of the node that served the page, as in `althing status --tasks`. */
import type { JSX } from "preact";
import { FAILURES_TO_WARN, type TaskStatus } from "../../src/ports/task-registry.ts";
import { formatCount, formatDuration } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { Alert, State, type Tone } from "./basics.tsx";
import { Table } from "./table.tsx";

export function BackgroundTasks(): JSX.Element {
  const { value, error } = usePolling("GET tasks", {});
  if (error !== undefined) return <Alert>{error}</Alert>;
  if (value === undefined) return <p class="empty">Loading…</p>;
  const ago = (atMs: number): string => `${formatDuration(Math.max(0, value.nowMs - atMs))} ago`;
  return (
    <Table
      rows={value.tasks}
      keyOf={({ name }) => name}
      columns={[
        ["Task", ({ name }) => name, "header"],
        ["State", (task) => <State tone={toneOf(task)}>{task.state}</State>],
        ["Last success", ({ lastSuccessAtMs }) => (lastSuccessAtMs === null ? "–" : ago(lastSuccessAtMs)), "number"],
        ["Backlog", ({ backlog }) => (backlog === null ? "–" : formatCount(backlog)), "number"],
        ["Errors", ({ errors }) => formatCount(errors), "number"],
        ["Last error", ({ lastError }) => lastError && `${ago(lastError.atMs)}: ${lastError.message}`, "wrap"],
      ]}
    />
  );
}

function toneOf({ state, consecutiveFailures }: TaskStatus): Tone {
  if (consecutiveFailures >= FAILURES_TO_WARN) return "bad";
  if (consecutiveFailures > 0) return "warn";
  return state === "busy" ? "good" : "quiet";
}
