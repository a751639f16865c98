/**
 * Immutable maps whose versions share all but the changed paths, so that a change and a comparison of two versions take
 * time for the changed entries only.
 * Source  Bagwell 2001, Ideal Hash Trees; Okasaki & Gill 1998, Fast Mergeable Integer Maps.
 */

const BITS = 4;
const WIDTH = 1 << BITS;

/** Any new object. Changes with the same batch may modify each other's results, so only the last one may be kept. */
export type Batch = object;

interface Leaf<V> {
  readonly slots: undefined;
  readonly key: number;
  readonly value: V;
}

interface Branch<V> {
  readonly slots: Trie<V>[];
  readonly batch: Batch | undefined;
}

type Trie<V> = Leaf<V> | Branch<V> | undefined;

export type Difference<V> = readonly [before: V | undefined, after: V | undefined];

const slotOf = (key: number, shift: number): number => (key >>> shift) & (WIDTH - 1);

/** A leaf counts as a branch that has only this leaf. */
function slotsOf<V>(trie: Trie<V>, shift: number): Trie<V>[] {
  if (trie?.slots !== undefined) return trie.slots;
  const slots = new Array<Trie<V>>(WIDTH).fill(undefined);
  if (trie !== undefined) slots[slotOf(trie.key, shift)] = trie;
  return slots;
}

function withEntry<V>(trie: Trie<V>, shift: number, key: number, leaf: Leaf<V> | undefined, batch?: Batch): Trie<V> {
  if (trie === undefined || (trie.slots === undefined && trie.key === key)) return leaf;
  let branch: Branch<V>;
  if (trie.slots !== undefined)
    branch = batch !== undefined && trie.batch === batch ? trie : { slots: trie.slots.slice(), batch };
  else if (leaf === undefined) return trie;
  else branch = { slots: slotsOf(trie, shift), batch };
  const slot = slotOf(key, shift);
  branch.slots[slot] = withEntry(branch.slots[slot], shift - BITS, key, leaf, batch);
  return leaf === undefined && branch.slots.every((it) => it === undefined) ? undefined : branch;
}

function addValues<V>(trie: Trie<V>, values: V[]): V[] {
  if (trie?.slots !== undefined) for (const child of trie.slots) addValues(child, values);
  else if (trie !== undefined) values.push(trie.value);
  return values;
}

function addDifferences<V>(a: Trie<V>, b: Trie<V>, shift: number, found: Difference<V>[]): Difference<V>[] {
  if (a === b) return found;
  if (a?.slots === undefined && b?.slots === undefined && (a === undefined || b === undefined || a.key === b.key)) {
    if (a?.value !== b?.value) found.push([a?.value, b?.value]);
    return found;
  }
  // New keys are mostly consecutive, so a whole branch is often new.
  if (a === undefined) {
    for (const value of addValues(b, [])) found.push([undefined, value]);
    return found;
  }
  const before = slotsOf(a, shift);
  const after = slotsOf(b, shift);
  for (let slot = 0; slot < WIDTH; slot++)
    if (before[slot] !== after[slot]) addDifferences(before[slot], after[slot], shift - BITS, found);
  return found;
}

/** The keys are unsigned integers of 32 bits. Lists are in their order. */
export class IntegerMap<V> {
  readonly #root: Trie<V>;
  /** That of the root's slots. There are no levels for the leading zeros that all keys have. */
  readonly #shift: number;

  constructor(root?: Trie<V>, shift = 0) {
    this.#root = root;
    this.#shift = shift;
  }

  get isEmpty(): boolean {
    return this.#root === undefined;
  }

  get(key: number): V | undefined {
    let trie = this.#root;
    for (let shift = this.#shift; trie?.slots !== undefined; shift -= BITS)
      trie = trie.slots[(key >>> shift) & (WIDTH - 1)];
    return trie?.key === key ? trie.value : undefined;
  }

  has(key: number): boolean {
    return this.get(key) !== undefined;
  }

  /** `undefined` removes the entry. */
  with(key: number, value: V | undefined, batch?: Batch): IntegerMap<V> {
    const leaf = value === undefined ? undefined : { slots: undefined, key, value };
    let shift = this.#shift;
    while (key >>> shift >= WIDTH) shift += BITS;
    return new IntegerMap(withEntry(this.#rootAt(shift), shift, key, leaf, batch), shift);
  }

  /** The root with further levels above it. A leaf may be on any level. */
  #rootAt(shift: number): Trie<V> {
    let root = this.#root;
    for (let at = this.#shift; at < shift && root?.slots !== undefined; at += BITS)
      root = { slots: slotsOf<V>(undefined, at).with(0, root), batch: undefined };
    return root;
  }

  values(): V[] {
    return addValues(this.#root, []);
  }

  /** The entries whose values are not identical. */
  differencesFrom(before: IntegerMap<V>): Difference<V>[] {
    const shift = Math.max(before.#shift, this.#shift);
    return addDifferences(before.#rootAt(shift), this.#rootAt(shift), shift, []);
  }
}

/** The entries whose keys have one hash. */
interface Bucket<V> {
  readonly key: string;
  readonly value: V;
  readonly next: Bucket<V> | undefined;
}

/** FNV-1a */
function hashOf(key: string): number {
  let hash = 0x811c_9dc5;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x0100_0193);
  return hash >>> 0;
}

export class StringMap<V> {
  readonly #buckets: IntegerMap<Bucket<V>>;

  constructor(buckets: IntegerMap<Bucket<V>> = new IntegerMap()) {
    this.#buckets = buckets;
  }

  get(key: string): V | undefined {
    let bucket = this.#buckets.get(hashOf(key));
    while (bucket !== undefined && bucket.key !== key) bucket = bucket.next;
    return bucket?.value;
  }

  /** `undefined` removes the entry. */
  with(key: string, value: V | undefined, batch?: Batch): StringMap<V> {
    const hash = hashOf(key);
    let bucket: Bucket<V> | undefined = value === undefined ? undefined : { key, value, next: undefined };
    for (let old = this.#buckets.get(hash); old !== undefined; old = old.next)
      if (old.key !== key) bucket = { key: old.key, value: old.value, next: bucket };
    return new StringMap(this.#buckets.with(hash, bucket, batch));
  }
}
