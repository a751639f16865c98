/** What has happened in the cluster, in words. */
import type { JSX } from "preact";
import type { ClusterEvent, ClusterEventType } from "../../src/protocols/console/recent-events.ts";
import { formatTime } from "../data/format.ts";

const texts: Readonly<Record<ClusterEventType, (name: string, event: ClusterEvent) => string>> = {
  "node-started": (name) => `${name} started`,
  "leader-won": (name, { term }) => `${name} leads in term ${term ?? 0}`,
  "leader-lost": (name) => `${name} does not lead any more`,
  "node-lost": (name) => `${name} is not reached by the others`,
  "node-back": (name) => `${name} is reached again`,
  "disk-full": (name) => `the disk of ${name} is full`,
  "disk-has-room": (name) => `the disk of ${name} has room again`,
  "disk-stalled": (name) => `the disk of ${name} does not answer`,
  "tablet-split": () => "a tablet was split",
  "tablet-merged": () => "two tablets were merged",
};

const bad: ReadonlySet<ClusterEventType> = new Set(["leader-lost", "node-lost", "disk-full", "disk-stalled"]);

export const isGood = ({ type }: ClusterEvent): boolean => !bad.has(type);

interface EventListProps {
  readonly events: readonly ClusterEvent[];
  readonly nameOf: (node: number) => string;
}

const SHOWN = 40;

export function EventList({ events, nameOf }: EventListProps): JSX.Element {
  if (events.length === 0) return <p class="quiet">Nothing has happened in the last quarter of an hour.</p>;
  return (
    <ol class="events">
      {events
        .slice(-SHOWN)
        .toReversed()
        .map((event) => (
          <li key={`${event.type}${event.number}`}>
            <time>{formatTime(event.atMs)}</time>
            <i class={`dot ${isGood(event) ? "good" : "bad"}`} />
            {texts[event.type](nameOf(event.node), event)}
          </li>
        ))}
    </ol>
  );
}
