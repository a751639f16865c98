/** Lists the chunks of the library that `src/embedded/chunk-loader.ts` may run as scripts (chunk-loader/one-copy). */
import { Script } from "node:vm";
import type { Plugin, Rolldown } from "vite";
import { scriptOf } from "../../src/embedded/chunk-script.ts";

type Chunk = Rolldown.OutputChunk;

const LOCAL_NODE = "embedded/local-node";
/** These never exchange objects with an embedded node, so they may have their own copy of its code. */
const APART = ["raft", "paxos", "sim", "cli/main", "jobs/job-executor", "jobs/exported-job", "sql/catalog/table-lines"];

const isFor = ({ facadeModuleId, moduleIds }: Chunk, path: string): boolean =>
  [facadeModuleId, ...moduleIds].some((id) => id?.replaceAll("\\", "/").endsWith(`/src/${path}.ts`) === true);

export const listNodeChunks: Plugin = {
  name: "list-node-chunks",
  generateBundle(_, files) {
    const chunks = Object.values(files).filter((file) => file.type === "chunk");
    const named = (names: readonly string[]): Chunk[] => chunks.filter(({ fileName }) => names.includes(fileName));
    const reached = (isStart: (entry: Chunk) => boolean, isFollowed: (lazy: Chunk) => boolean): ReadonlySet<Chunk> => {
      const found = new Set(chunks.filter((chunk) => chunk.isEntry && isStart(chunk)));
      for (const { imports, dynamicImports } of found) {
        for (const chunk of [...named(imports), ...named(dynamicImports).filter(isFollowed)]) found.add(chunk);
      }
      return found;
    };
    const isOfApplication = (chunk: Chunk): boolean => ![LOCAL_NODE, ...APART].some((path) => isFor(chunk, path));
    const ofNode = reached(
      (entry) => isFor(entry, LOCAL_NODE),
      () => true,
    );
    // A default export is that of a CommonJS package, which imports nothing of the node.
    const own = [...ofNode.difference(reached(isOfApplication, isOfApplication))].filter(
      ({ exports }) => !exports.includes("default"),
    );
    for (const { fileName, code, moduleIds } of own) {
      new Script(scriptOf(code).code, { filename: fileName }); // it throws for a form that `scriptOf` does not know
      const changing = moduleIds.find((id) => /^export (let|var) /m.test(this.getModuleInfo(id)?.code ?? ""));
      if (changing !== undefined) throw new Error(`Cannot bundle ${changing}: it exports a variable`);
    }
    const source = JSON.stringify(own.map(({ fileName }) => fileName));
    this.emitFile({ type: "asset", fileName: "node-chunks.json", source });
  },
};
