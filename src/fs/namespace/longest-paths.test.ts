/** Renames of folders against a flat list of keys. */
import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Prng } from "../../base/prng.ts";
import { outcomeOf as errnoOf } from "../testing/inode-paths.ts";
import { inWorld } from "../testing/inode-world.ts";
import { ObjectWorld } from "../testing/object-world.ts";

const outcomeOf = (work: Promise<unknown>): Promise<unknown> =>
  work.then(
    () => "ok",
    (error: { readonly reason: string }) => error.reason,
  );

test.each([
  [1, true],
  [2, true],
  [3, true],
  [4, false],
])(
  "name-tree/longest-path: exactly the renames that make a key too long fail, seed %i, bounds %s",
  async (seed, isActive) => {
    const random = new Prng(seed);
    const world = new ObjectWorld({ features: { isActive: () => isActive } });
    await world.bucket();
    let [keys, count, rejected]: [readonly string[], number, number] = [[], 0, 0];
    const newName = (): string =>
      `${count++}${(random.below(4) === 0 ? "é" : "x").repeat(random.below(2) * random.below(260))}`;
    const someFolder = (): string => {
      const names = (keys[random.below(keys.length + 1)] ?? "").split("/").slice(0, -1);
      return names
        .slice(0, 1 + random.below(names.length + 1))
        .map((name) => `${name}/`)
        .join("");
    };
    const fits = (key: string): boolean => utf8(key).length <= 1_024;
    for (let step = 0; step < 150; step++) {
      const [kind, from, to] = [random.below(6), someFolder(), `${someFolder()}${newName()}/`];
      const key = to + newName();
      if (kind === 0 && keys.length > 3) {
        const [gone = ""] = keys;
        await world.until(world.store.delete(world.nameOf(gone)));
        keys = keys.slice(1);
      } else if (kind <= 1 || from === "") {
        if (!fits(key)) continue;
        await world.until(world.put(key, "x"));
        keys = [...keys, key];
      } else if (!to.startsWith(from)) {
        const moved = keys.map((one) => (one.startsWith(from) ? to + one.slice(from.length) : one));
        const outcome = await world.until(outcomeOf(world.store.rename("photos", from, to)));
        expect(outcome, `step ${step}`).toBe(moved.every(fits) ? "ok" : "key-too-long");
        if (outcome === "ok") keys = moved;
        else rejected += Number(fits(to));
      }
    }
    const { objects } = await world.until(world.store.list({ bucket: "photos", limit: 1_000 }));
    expect(new Set(objects.map(({ key }) => key))).toEqual(new Set(keys));
    expect(rejected).toBeGreaterThan(0);
  },
);

test("a mount cannot nest directories beyond its longest path, so the bucket can still be listed", () =>
  inWorld(async (world, paths) => {
    const name = "n".repeat(250);
    await paths.mkdir("0");
    await paths.create("0/file");
    let [depth, outcome]: [number, unknown] = [0, "ok"];
    for (; outcome === "ok" && depth < 50; depth++) {
      await paths.mkdir(`${depth + 1}`);
      outcome = await errnoOf(paths.rename(`${depth}`, `${depth + 1}/${name}`));
    }
    expect([depth, outcome]).toEqual([33, "ENAMETOOLONG"]);
    expect((await world.store.list({ bucket: "photos", limit: 99 })).objects).toHaveLength(35);
  }));
