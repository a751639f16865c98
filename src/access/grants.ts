/**
 * A set of permissions, compiled for `allow`. A check of a key or a range is one binary search, and a check of a name
 * is at most two map lookups. Bucket prefixes are compared in sequence, among those of one bucket.
 *
 * grants/whole-resource. A range is covered only if every key in it is. Adjacent and overlapping ranges count as one,
 *     even if they come from different roles, as in etcd.
 */
import { compareBytes } from "../base/bytes.ts";
import { addToList } from "../base/maps.ts";
import { compareEnds, type KeyRange, singleKeyRange } from "../keyspace/key-range.ts";
import { type Action, ANY, type Permission, type Resource, type ResourceType } from "./principal.ts";

/** The scope of one action on one type of resource. */
interface Scope {
  /** Sorted and disjoint. */
  ranges: readonly KeyRange[];
  /** The prefixes by name. Resources without prefixes have the empty one, and the cluster has the name `ANY`. */
  readonly names: Map<string, string[]>;
}

export class Grants {
  readonly permissions: readonly Permission[];
  /** Covers every action on every resource. */
  readonly isAll: boolean;
  readonly #scopes = new Map<ResourceType, Map<Action, Scope>>();

  constructor(permissions: readonly Permission[], isAll = false) {
    this.permissions = permissions;
    this.isAll = isAll;
    const ranges = new Map<Scope, KeyRange[]>();
    for (const { actions, resource } of permissions) {
      for (const action of actions) {
        const scope = this.#scope(resource.type, action);
        if ("key" in resource) addToList(ranges, scope, singleKeyRange(resource.key));
        else if ("from" in resource) addToList(ranges, scope, { from: resource.from, to: resource.to });
        else
          addToList(scope.names, "name" in resource ? resource.name : ANY, "prefix" in resource ? resource.prefix : "");
      }
    }
    for (const [scope, all] of ranges) scope.ranges = merge(all);
  }

  covers(action: Action, resource: Resource): boolean {
    if (this.isAll) return true;
    const scope = this.#scopes.get(resource.type)?.get(action);
    if (scope === undefined) return false;
    switch (resource.type) {
      case "etcd":
      case "keyspace": {
        const range = rangeAt(scope.ranges, "key" in resource ? resource.key : resource.from);
        // grants/whole-resource
        return range !== undefined && ("key" in resource || compareEnds(resource.to, range.to) <= 0);
      }
      case "bucket": {
        const { name, prefix } = resource;
        return hasPrefixOf(scope.names.get(name), prefix) || hasPrefixOf(scope.names.get(ANY), prefix);
      }
      case "database":
      case "saga":
      case "queue":
      case "branch":
        return scope.names.has(resource.name) || scope.names.has(ANY);
      case "cluster":
        return true;
    }
  }

  /** Whether the action (default: any) is allowed on a part of a resource of this type, and of this name if given. */
  coversPart(type: ResourceType, { action, name }: { readonly action?: Action; readonly name?: string }): boolean {
    if (this.isAll) return true;
    for (const [granted, { names }] of this.#scopes.get(type) ?? []) {
      if ((action ?? granted) === granted && (name === undefined || names.has(name) || names.has(ANY))) return true;
    }
    return false;
  }

  /** Whether these grants cover everything that `other` covers. */
  includes(other: Grants): boolean {
    if (other.isAll) return this.isAll;
    return other.permissions.every(({ actions, resource }) => actions.every((action) => this.covers(action, resource)));
  }

  #scope(type: ResourceType, action: Action): Scope {
    const scopes = this.#scopes.get(type) ?? new Map<Action, Scope>();
    const scope = scopes.get(action) ?? { ranges: [], names: new Map() };
    this.#scopes.set(type, scopes.set(action, scope));
    return scope;
  }
}

function merge(ranges: KeyRange[]): readonly KeyRange[] {
  const merged: KeyRange[] = [];
  for (const range of ranges.sort((a, b) => compareBytes(a.from, b.from))) {
    const last = merged.at(-1);
    if (last === undefined || compareEnds(last.to, range.from) < 0) merged.push(range);
    else if (compareEnds(last.to, range.to) < 0) merged[merged.length - 1] = { from: last.from, to: range.to };
  }
  return merged;
}

/** The range that contains the key. Keys often share long prefixes, so bytes that are known to be equal are skipped. */
function rangeAt(ranges: readonly KeyRange[], key: Uint8Array): KeyRange | undefined {
  let low = 0;
  let high = ranges.length;
  // The lengths of the key's common prefixes with the ranges just below `low` and at `high`
  let lowCommon = 0;
  let highCommon = 0;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const { from } = ranges[middle] as KeyRange; // in range by the loop bound
    const length = Math.min(from.length, key.length);
    let common = Math.min(lowCommon, highCommon);
    while (common < length && from[common] === key[common]) common++;
    const isAtOrBelow = common === length ? from.length <= key.length : (from[common] ?? 0) < (key[common] ?? 0);
    if (isAtOrBelow) {
      low = middle + 1;
      lowCommon = common;
    } else {
      high = middle;
      highCommon = common;
    }
  }
  const range = low === 0 ? undefined : ranges[low - 1];
  return range !== undefined && (range.to === undefined || compareBytes(key, range.to) < 0) ? range : undefined;
}

function hasPrefixOf(prefixes: readonly string[] | undefined, key: string): boolean {
  if (prefixes !== undefined) for (const prefix of prefixes) if (key.startsWith(prefix)) return true;
  return false;
}
