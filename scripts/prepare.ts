/** Builds the console, as a fresh clone requires. `npm ci` runs it. */

// `npx althing` links the clone into npm's cache, which runs this script before every command.
if (process.env["npm_command"] !== "exec") await import("./console.ts");
