/** Locates `althing/mapreduce`. The sources, the built modules and the bundle are all one directory below it. */

const here = import.meta.url;

/** The file URL of the module that job files import. */
export const mapreduceModule: string = new URL(`../mapreduce${here.endsWith(".ts") ? ".ts" : ".js"}`, here).href;
