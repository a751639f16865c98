/** Locates `althing/mapreduce` from code that may run from the sources, the built modules or the bundle. */

const here = import.meta.url;

/** The file URL of the module that job files import. */
export const mapreduceModule: string = new URL(
  /\/dist\/bundle\/[^/]+$/.test(here) ? "../mapreduce.js" : `../../mapreduce${here.endsWith(".ts") ? ".ts" : ".js"}`,
  here,
).href;
