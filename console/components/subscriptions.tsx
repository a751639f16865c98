/** The subscriptions of sagas and webhooks, and the replication slots, as in `althing events list`. */

import type { JSX } from "preact";
import type { ListedSubscription } from "../../src/api/events.ts";
import { formatBytes } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useDenial } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { Alert, State, type Tone } from "./basics.tsx";
import { ConfirmButton } from "./buttons.tsx";
import { Table } from "./table.tsx";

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
  const { isBusy, error, run } = useAction(refresh);
  const denial = useDenial(["operate", "cluster"], ["work", "saga"], ["manage", "bucket"], ["write", "database"]);
  if (value === undefined || value.subscriptions.length === 0) return null;
  const removeButton = ({ name }: ListedSubscription): JSX.Element => {
    const remove = (): void => run(() => call("POST events/unsubscribe", { name }));
    return (
      <ConfirmButton
        label="Remove"
        of={name}
        consequence="Its undelivered events are lost."
        isDisabled={denial ?? isBusy}
        onConfirm={remove}
      />
    );
  };
  return (
    <section aria-label="Subscriptions">
      <h2>Subscriptions</h2>
      <Alert>{error}</Alert>
      <Table
        rows={value.subscriptions}
        keyOf={({ name }) => name}
        columns={[
          ["Name", ({ name }) => name, "header"],
          ["Source", ({ source }) => source],
          ["Target", ({ target }) => target],
          ["State", ({ state }) => <State tone={tones[state]}>{state}</State>],
          ["Backlog", ({ backlogBytes }) => formatBytes(backlogBytes), "number"],
          ["Note", ({ state, failure }) => (state === "overflowed" ? OVERFLOWED : failure), "key"],
          ["", removeButton, "number"],
        ]}
      />
    </section>
  );
}
