/**
 * Packages that are bundled, including their dependencies, because resolving and loading their files takes a tenth of a
 * node's startup time. They are `devDependencies`, so users do not install them.
 */
export const bundledPackages: readonly string[] = [
  "commander",
  "valibot",
  "prom-client",
  "tdigest",
  "bintrees",
  "@opentelemetry/api",
  "@noble/hashes",
  "mrmime",
  "pgsql-deparser",
  "@pgsql/quotes",
];
