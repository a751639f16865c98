/**
 * `althing/testing`: a seeded node in memory for each test of vitest. It does not import vitest.
 *
 * ```ts
 * import { type NodeFixtures, nodeFixtures } from "althing/testing";
 * import { test as base } from "vitest";
 *
 * const test = base.extend<NodeFixtures>(nodeFixtures({ seed: (node) => node.sql.exec("create table t (n int)") }));
 * test("inserts", ({ node }) => node.sql`insert into t values (1)`);
 * ```
 *
 * The guide is `docs/guide/testing.md`.
 */
import nodeModule from "node:module";
import { type EmbeddedNode, type NodeOptions, start } from "./althing.ts";
import { AlthingError } from "./base/errors.ts";
import { checkKnownOptions } from "./base/known-options.ts";
import { enablePrivateCompileCache } from "./host/compile-cache.ts";

/** Migrates and fills a node. It must close the pools and saga engines that it opens. */
export type Seed = (node: EmbeddedNode) => unknown;

export interface SeedOptions {
  /** As for `start`. The node is always in memory. */
  readonly node?: Omit<NodeOptions, "cluster" | "blobDirs" | "jobSlots">;
}

export interface NodeFixtureOptions extends SeedOptions {
  /** Runs once in each worker that uses these fixtures, on the data of `globalSeed`, if there is one. */
  readonly seed?: Seed;
}

export interface NodeFixtures {
  /** A new node with the seeded data. It is closed after the test. */
  readonly node: EmbeddedNode;
  /** The result of `globalSeed`, which vitest sends to each worker. */
  readonly althingImage: Uint8Array | Error | undefined;
}

/** The argument of vitest's `test.extend`. */
export interface NodeFixtureDefinitions {
  readonly althingImage: [undefined, { injected: true }];
  readonly node: (
    context: Pick<NodeFixtures, "althingImage">,
    use: (node: EmbeddedNode) => Promise<void>,
  ) => Promise<void>;
}

/** What vitest passes to a `globalSetup` function. */
interface VitestProject {
  provide(name: keyof NodeFixtures, value: NodeFixtures["althingImage"]): void;
  onTestsRerun(listener: () => Promise<void>): void;
}

/**
 * Returns the default export of a `globalSetup` file. It runs `seed` once for all files of the project, and again
 * before each rerun in watch mode. Throws REQUEST_INVALID.
 */
export function globalSeed(seed: Seed, options: SeedOptions = {}): (project: object) => Promise<void> {
  checkKnownOptions("define the seed", options, ["node"]);
  checkSeed(seed, options);
  return async (given) => {
    const project = given as VitestProject; // its declared keys of `provide` are those of the application
    project.provide("althingImage", await seededImage(seed, undefined, options));
    project.onTestsRerun(async () => {
      // A rejection would end the watch mode, so the tests fail instead.
      const image = await seededImage(seed, undefined, options).catch((error: unknown) => new Error(String(error)));
      project.provide("althingImage", image);
    });
  };
}

/** Without a seed, each node is empty. If a seed fails, so does each test with `node`. Throws REQUEST_INVALID. */
export function nodeFixtures(options: NodeFixtureOptions = {}): NodeFixtureDefinitions {
  checkKnownOptions("define the fixtures", options, ["node", "seed"]);
  const { seed } = options;
  checkSeed(seed === undefined ? (): void => undefined : seed, options);
  let seeded: Promise<Uint8Array> | undefined;
  return {
    althingImage: [undefined, { injected: true }],
    // vitest finds the dependencies of a fixture in the source text of its first parameter.
    node: async ({ althingImage }, use) => {
      if (althingImage !== undefined && !ArrayBuffer.isView(althingImage)) throw althingImage;
      const from = seed === undefined ? althingImage : await (seeded ??= seededImage(seed, althingImage, options));
      await withNode(from, options, use);
    },
  };
}

function checkSeed(seed: unknown, { node }: SeedOptions): void {
  const reject = (option: string, why: string): never => {
    throw new AlthingError("REQUEST_INVALID", `Cannot seed the nodes: ${option} ${why}`, { details: { option } });
  };
  if (typeof seed !== "function") reject("seed", "must be a function that takes a node");
  if (node !== undefined && (typeof node !== "object" || node === null)) reject("node", "must be an object");
  for (const name of ["memory", "from"])
    if (node !== undefined && name in node) reject(`node.${name}`, "is set by the fixture; remove it");
}

function seededImage(seed: Seed, from: Uint8Array | undefined, options: SeedOptions): Promise<Uint8Array> {
  return withNode(from, options, async (node) => {
    await seed(node);
    return await node.image();
  });
}

/** By default vitest starts a process for each file, and each loads the node. The compile cache shortens that. */
async function withNode<T>(
  from: Uint8Array | undefined,
  options: SeedOptions,
  work: (node: EmbeddedNode) => Promise<T>,
): Promise<T> {
  enablePrivateCompileCache();
  await using node = await start({ ...options.node, memory: true, from });
  const result = await work(node);
  nodeModule.flushCompileCache?.(); // a worker is killed before it would write the cache
  return result;
}
