/**
 * The URL of a module in the same directory, for worker threads and child processes, which are started with a file. Its
 * extension is `.ts` while the sources run unbuilt, and `.js` after the build.
 */
export function siblingModule(moduleUrl: string, name: string): URL {
  return new URL(`./${name}${moduleUrl.endsWith(".ts") ? ".ts" : ".js"}`, moduleUrl);
}
