/** The URL of a module in the same directory, for threads and child processes: `.ts` when unbuilt, else `.js`. */
export function siblingModule(moduleUrl: string, name: string): URL {
  return new URL(`./${name}${new URL(moduleUrl).pathname.endsWith(".ts") ? ".ts" : ".js"}`, moduleUrl);
}
