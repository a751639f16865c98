/** Unleash, a feature flag server: all its migrations, and then its HTTP API. */
import assert from "node:assert/strict";
import { start } from "unleash-server";
import { killNode, url } from "./failover.js";

const { server } = await start({
  databaseUrl: url,
  db: { ssl: false },
  server: { host: "127.0.0.1", port: Number(process.env.HTTP_PORT) },
  authentication: { type: "none" },
  versionCheck: { enable: false },
  telemetry: false,
  logLevel: "error",
});

async function call(method, path, body) {
  const response = await fetch(`http://127.0.0.1:${server.address().port}/api/admin/${path}`, {
    method,
    headers: { "content-type": "application/json" },
    ...(body !== undefined && { body: JSON.stringify(body) }),
  });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`);
  return text.startsWith("{") ? JSON.parse(text) : undefined;
}

const features = "projects/default/features";
for (const name of ["dark-mode", "new-search"]) await call("POST", features, { name });

await killNode();

await call("POST", `${features}/dark-mode/environments/development/on`);
await call("DELETE", `${features}/new-search`);
const found = await call("GET", "search/features?query=dark");
assert.deepEqual(
  found.features.map(({ name, environments }) => [name, environments.filter((it) => it.enabled).map((it) => it.name)]),
  [["dark-mode", ["development"]]],
);
const { events } = await call("GET", "search/events?feature=IS:new-search");
assert.deepEqual(events.map(({ type }) => type).sort(), ["feature-archived", "feature-created"]);
process.exit(0);
