/** The list of recent cluster events. */
import type { JSX } from "preact";
import type { ClusterEvent, ClusterEventType } from "../../src/api/node.ts";
import type { Happening } from "../data/agreement.ts";
import { type NodeView, nodeName, nodeNames } from "../data/cluster.ts";
import { formatTime } from "../data/format.ts";

const texts: Readonly<Record<ClusterEventType, (name: string, event: ClusterEvent) => string>> = {
  "node-started": (name) => `${name} started`,
  "leader-won": (name, { term }) => `${name} was elected leader in term ${term ?? 0}`,
  "leader-lost": (name) => `Lost the leader, ${name}`,
  "node-lost": (name) => `${name} is unreachable`,
  "node-back": (name) => `${name} is reachable again`,
  "disk-full": (name) => `${name} is out of disk space`,
  "disk-has-space": (name) => `${name} has free disk space again`,
  "disk-stalled": (name) => `${name} detected a disk stall`,
  "tablet-split": () => "Tablet split",
  "tablet-merged": () => "Tablets merged",
};

/** console/majority-facts. What follows the names of the observers. */
const observed: Partial<typeof texts> = {
  "leader-won": (name, { term }) => `recognized ${name} as the leader of term ${term ?? 0}`,
  "leader-lost": (name) => `lost contact with the leader, ${name}`,
  "node-lost": (name) => `lost the connection to ${name}`,
  "node-back": (name) => `reconnected to ${name}`,
};

function textOf(event: Happening, nodes: readonly NodeView[]): string {
  const name = nodeName(nodes, event.node);
  if (event.isFact) return texts[event.type](name, event);
  return `${nodeNames(nodes, event.observers)} ${observed[event.type]?.(name, event) ?? ""}`;
}

const bad: ReadonlySet<ClusterEventType> = new Set(["leader-lost", "node-lost", "disk-full", "disk-stalled"]);

export const isGood = ({ type }: ClusterEvent): boolean => !bad.has(type);

interface EventListProps {
  readonly events: readonly Happening[];
  readonly nodes: readonly NodeView[];
}

const EVENTS_MAX = 40;

export function EventList({ events, nodes }: EventListProps): JSX.Element {
  const newest = events.slice(-EVENTS_MAX).toReversed();
  return (
    <section aria-label="Events">
      <h2>Events</h2>
      {newest.length === 0 ? (
        <p class="empty">No recent events.</p>
      ) : (
        <ol class="events" tabIndex={0}>
          {newest.map((event) => (
            <li key={`${event.observers[0]} ${event.number}`} class={event.isFact ? undefined : "quiet"}>
              <time>{formatTime(event.atMs)}</time>
              <i class={event.isFact ? `dot ${isGood(event) ? "good" : "bad"}` : "dot"} />
              {textOf(event, nodes)}
            </li>
          ))}
        </ol>
      )}
    </section>
  );
}
