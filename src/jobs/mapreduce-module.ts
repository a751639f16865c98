/** Locates `althing/mapreduce`: one directory above this module, or next to it in the bundle. */

const here = import.meta.url;
const directory = new URL(".", here).pathname.endsWith("/bundle/") ? "." : "..";

/** The file URL of the module that job files import. */
export const mapreduceModule: string = new URL(`${directory}/mapreduce${here.endsWith(".ts") ? ".ts" : ".js"}`, here)
  .href;
