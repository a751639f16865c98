/** The background tasks of the node that served the page, as in `althing status --tasks`. */
import type { JSX } from "preact";
import { FAILURES_TO_WARN, type TaskStatus } from "../../src/ports/task-registry.ts";
import { formatCount, formatDuration } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { Alert, State, type Tone } from "./basics.tsx";

export function BackgroundTasks(): JSX.Element {
  const { value, error } = usePolling("GET tasks", {});
  if (error !== undefined) return <Alert>{error}</Alert>;
  if (value === undefined) return <p class="empty">Loading…</p>;
  const ago = (atMs: number): string => `${formatDuration(Math.max(0, value.nowMs - atMs))} ago`;
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            <th>Task</th>
            <th>State</th>
            <th class="number">Last success</th>
            <th class="number">Backlog</th>
            <th class="number">Errors</th>
            <th>Last error</th>
          </tr>
        </thead>
        <tbody>
          {value.tasks.map((task) => (
            <tr key={task.name}>
              <th scope="row">{task.name}</th>
              <td>
                <State tone={toneOf(task)}>{task.state}</State>
              </td>
              <td class="number">{task.lastSuccessAtMs === null ? "–" : ago(task.lastSuccessAtMs)}</td>
              <td class="number">{task.backlog === null ? "–" : formatCount(task.backlog)}</td>
              <td class="number">{formatCount(task.errors)}</td>
              <td class="wrap">
                {task.lastError !== null && `${ago(task.lastError.atMs)}: ${task.lastError.message}`}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

function toneOf({ state, consecutiveFailures }: TaskStatus): Tone {
  if (consecutiveFailures >= FAILURES_TO_WARN) return "bad";
  if (consecutiveFailures > 0) return "warn";
  return state === "busy" ? "good" : "quiet";
}
