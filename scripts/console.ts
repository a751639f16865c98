/** `npm run console`: builds the console that every node serves. `npm ci` also runs it. */
import { buildConsole } from "./lib/console.ts";

await buildConsole();
