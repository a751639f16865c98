/** `npm run generate [NAME…]`: writes the generated files. Tests in `test/repository` fail if one is out of date. */

import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { apiPage, apiPagePath } from "./lib/api-page.ts";
import { errorsPage, errorsPagePath } from "./lib/errors-page.ts";
import { formatsPath, refreshedFormats } from "./lib/formats.ts";
import { httpPagePath, httpReference, openApiPath } from "./lib/http-reference.ts";
import { kernelCode, kernelCodePath, kernels } from "./lib/kernel-code.ts";
import { performanceChart, performanceChartPath } from "./lib/performance-chart.ts";
import { root } from "./lib/repository.ts";
import { s3Page, s3PagePath } from "./lib/s3-page.ts";
import { sqlPage, sqlPagePath } from "./lib/sql-page.ts";

const generators = new Map<string, readonly [path: string, content: () => string]>([
  ["api", [apiPagePath, apiPage]],
  ["chart", [performanceChartPath, performanceChart]],
  ["errors", [errorsPagePath, errorsPage]],
  ["formats", [formatsPath, refreshedFormats]],
  ["http", [httpPagePath, () => httpReference().page]],
  ["openapi", [openApiPath, () => httpReference().openApi]],
  ...kernels.map((kernel) => [basename(kernel), [kernelCodePath(kernel), () => kernelCode(kernel)]] as const),
  ["s3", [s3PagePath, s3Page]],
  ["sql", [sqlPagePath, sqlPage]],
]);

const names = process.argv.slice(2);
const unknown = names.find((name) => !generators.has(name));
if (unknown !== undefined) {
  process.stderr.write(`Cannot generate "${unknown}": the names are ${[...generators.keys()].join(", ")}\n`);
  process.exit(2);
}
for (const [name, [path, content]] of generators) {
  if (names.length === 0 || names.includes(name)) writeFileSync(join(root, path), content());
}
