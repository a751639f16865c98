/** The subscriptions of sagas and webhooks, and the replication slots, as in `althing events list`. */

import type { JSX } from "preact";
import type { ListedSubscription } from "../../src/api/events.ts";
import { formatBytes } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call } from "../data/request.ts";
import { Alert, ConfirmButton, State, type Tone } from "./basics.tsx";

const POLL_MS = 4_000;
const tones: Readonly<Record<ListedSubscription["state"], Tone>> = {
  active: "good",
  failing: "warn",
  overflowed: "bad",
};
const OVERFLOWED = "Its events were discarded. Remove it, and subscribe again.";

/** Shows nothing if there are no subscriptions. */
export function Subscriptions(): JSX.Element | null {
  const { value, refresh } = usePolling("GET events/subscriptions", {}, { intervalMs: POLL_MS });
  const { isBusy, error, run } = useAction();
  if (value === undefined || value.subscriptions.length === 0) return null;
  const remove = (name: string): void =>
    run(async () => {
      await call("POST events/unsubscribe", { name });
      refresh();
    });
  return (
    <section aria-label="Subscriptions">
      <h2>Subscriptions</h2>
      {error !== undefined && <Alert>{error}</Alert>}
      <div class="scroll">
        <table>
          <thead>
            <tr>
              <th>Name</th>
              <th>Source</th>
              <th>Target</th>
              <th>State</th>
              <th class="number">Backlog</th>
              <th>Note</th>
              <th />
            </tr>
          </thead>
          <tbody>
            {value.subscriptions.map(({ name, source, target, state, backlogBytes, failure }) => (
              <tr key={name}>
                <th scope="row">{name}</th>
                <td>{source}</td>
                <td>{target}</td>
                <td>
                  <State tone={tones[state]}>{state}</State>
                </td>
                <td class="number">{formatBytes(backlogBytes)}</td>
                <td class="key">{state === "overflowed" ? OVERFLOWED : failure}</td>
                <td class="number">
                  <ConfirmButton label="Remove" of={name} isDisabled={isBusy} onConfirm={() => remove(name)} />
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    </section>
  );
}
