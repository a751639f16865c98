/** The layouts of erasure coding, and whether a set of nodes can hold one. Pure functions. */

/** A blob is split into `dataShards` shards, and survives the loss of any `parityShards` of all its shards. */
export interface ErasureLayout {
  readonly dataShards: number;
  readonly parityShards: number;
}

export const DATA_SHARDS_MIN = 2;
export const DATA_SHARDS_MAX = 12;
export const PARITY_SHARDS_MAX = 4;

export const shardCount = ({ dataShards, parityShards }: ErasureLayout): number => dataShards + parityShards;

export const layoutText = ({ dataShards, parityShards }: ErasureLayout): string => `${dataShards}+${parityShards}`;

/** Undefined: the layout is supported. */
export function whyInvalid({ dataShards, parityShards }: ErasureLayout): string | undefined {
  const isIn = (count: number, min: number, max: number): boolean =>
    Number.isInteger(count) && count >= min && count <= max;
  if (isIn(dataShards, DATA_SHARDS_MIN, DATA_SHARDS_MAX) && isIn(parityShards, 1, PARITY_SHARDS_MAX)) return undefined;
  return `a layout has ${DATA_SHARDS_MIN} to ${DATA_SHARDS_MAX} data shards and 1 to ${PARITY_SHARDS_MAX} parity shards`;
}

/** The most shards of a blob in one zone, if they are spread evenly. `zones` has the zone of each node. */
export function shardsPerZone(layout: ErasureLayout, zones: readonly string[]): number {
  const sizes = [...Map.groupBy(zones, (zone) => zone).values()].map(({ length }) => length);
  const count = shardCount(layout);
  let most = 1;
  while (most < count && sizes.reduce((sum, size) => sum + Math.min(most, size), 0) < count) most++;
  return most;
}

/** Undefined: each shard gets its own node, and if there are several zones, a blob survives the loss of any one. */
export function whyUnplaceable(layout: ErasureLayout, zones: readonly string[]): string | undefined {
  const count = shardCount(layout);
  if (zones.length < count) return `${layoutText(layout)} needs ${count} nodes, and ${zones.length} can hold shards`;
  return new Set(zones).size === 1 ? undefined : whyCrowded(layout, zones);
}

/** Undefined: a blob on these nodes survives the loss of any zone. */
export function whyCrowded(layout: ErasureLayout, zones: readonly string[]): string | undefined {
  const most = shardsPerZone(layout, zones);
  if (most <= layout.parityShards) return undefined;
  return `${layoutText(layout)} puts ${most} shards of a blob into one zone, and survives the loss of only ${layout.parityShards}`;
}
