import { expect, onTestFinished, test, vi } from "vitest";
import { ChildSchemaMirror } from "./schema-mirror.ts";

/** Makes the child process look for a package that does not exist. */
const withoutPglite = `import { registerHooks } from "node:module";
registerHooks({ resolve: (name, context, next) => next(name.replace("/pglite", "/not-installed"), context) });`;

test("without PGlite each question fails with the name of the package", async () => {
  vi.stubEnv("NODE_OPTIONS", `--import=data:text/javascript,${encodeURIComponent(withoutPglite)}`);
  const mirror = new ChildSchemaMirror();
  onTestFinished(async () => {
    vi.unstubAllEnvs();
    await mirror.close();
  });
  const question = {
    schema: "1",
    statements: () => [],
    roles: [],
    sizes: {},
    databases: ["althing"],
    searchPath: "public",
    text: "SELECT relname FROM pg_class",
  };
  const refusal = {
    sqlState: "0A000",
    message: "the catalog cannot be queried: the package @electric-sql/pglite is not installed",
    fields: { hint: expect.stringContaining("npm install @electric-sql/pglite@") },
  };
  await expect(mirror.describe(question)).rejects.toMatchObject(refusal);
  await expect(mirror.query(question, [])).rejects.toMatchObject(refusal);
});
