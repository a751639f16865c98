/**
 * The tables of the HTTP reference and the OpenAPI document, generated from the routes in `src/api/`.
 *
 * The prose of the page is written by hand. A comment such as `<!-- routes: tablets snapshots.list -->` names the
 * families and routes of the table below it. The doc comment of a route is its description.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { API, type Type } from "typescript/sync";
import type { Route, RouteFamily } from "../../src/api/route.ts";
import { apiRoutes } from "../../src/api/routes.ts";
import { API_PREFIX } from "../../src/database/remote/api-path.ts";
import { type JsonSchema, requestSchema, responseSchema } from "./json-schema.ts";
import { root } from "./repository.ts";

export const httpPagePath = "docs/reference/http-api.md";
export const openApiPath = "docs/reference/openapi.json";

/** The families that serve Althing's own tools. Every other route must be on the page. */
const INTERNAL = /^(?:sagas|jobs|jobSql|snapshots|inodes|debug|dev|consoleToken|\w+Page)\./;
const TABLE = /(<!-- routes: (.+) -->\n)(?:\n(?:\|.*\n)+)?/g;
const NAME = /\{(\w+)\}/g;

interface Described {
  /** As in `tablets.split`. */
  readonly id: string;
  readonly method: string;
  readonly path: string;
  readonly route: Route;
  readonly description: string;
  readonly request: JsonSchema;
  /** Undefined: server-sent events. */
  readonly response: JsonSchema | undefined;
}

export function httpReference(): { readonly page: string; readonly openApi: string } {
  const template = readFileSync(join(root, httpPagePath), "utf8");
  const all = Object.entries<RouteFamily>(apiRoutes).flatMap(([family, routes]) =>
    Object.entries(routes).map(([name, route]) => ({ id: `${family}.${name}`, route })),
  );
  const named = (names: string) =>
    names.split(" ").flatMap((name) => all.filter(({ id }) => id === name || id.startsWith(`${name}.`)));
  const listed = [...template.matchAll(TABLE)].flatMap(([, , names = ""]) => named(names));
  const missing = all.find((one) => !INTERNAL.test(one.id) && !listed.includes(one));
  if (missing !== undefined) throw new Error(`Cannot generate ${httpPagePath}: no table lists ${missing.id}`);
  const described = describe(listed);
  const page = template.replace(TABLE, (_, comment: string, names: string) => {
    const rows = named(names).flatMap(({ id }) => described.filter((one) => one.id === id));
    return `${comment}\n${tableOf(rows)}`;
  });
  return { page, openApi: openApiOf(described) };
}

function describe(routes: readonly Pick<Described, "id" | "route">[]): readonly Described[] {
  const api = new API({ cwd: root });
  try {
    const config = join(root, "src/api/tsconfig.json");
    const project = api.createSnapshot({ openProjects: [config] }).getConfiguredProject(config);
    if (project === undefined) throw new Error(`Cannot load ${config}`);
    const { checker, program } = project;
    const exported = (file: string, name: string): Type | undefined => {
      const source = program.getSourceFile(join(root, "src/api", file));
      const module = source && checker.getSymbolAtLocation(source);
      const symbol = module && checker.getMemberInModuleExports(module, name);
      return symbol && checker.getTypeOfSymbol(symbol);
    };
    const typeAt = (type: Type | undefined, ...names: readonly string[]): Type | undefined =>
      names.reduce((outer, name) => {
        const property = outer && checker.getPropertyOfType(outer, name);
        return property && checker.getTypeOfSymbol(property);
      }, type);
    const [table, fileRequests] = [exported("routes.ts", "apiRoutes"), exported("files.ts", "fileRequests")];
    return routes.map(({ id, route }) => {
      const [[family = "", name = ""], [method = "", path = ""]] = [id.split("."), route.line.split(" ")];
      const commented = family === "files" ? fileRequests : typeAt(table, family);
      const comment = commented && checker.getPropertyOfType(commented, name)?.getDocumentationComment(checker);
      const declared = typeAt(table, family, name);
      if (declared?.isTypeReference() !== true) throw new Error(`Cannot find the type of the route ${id}`);
      const response = responseSchema(checker, checker.getTypeArguments(declared)[3]);
      return {
        ...{ id, method, path, route, request: requestSchema(route.request) },
        description: comment?.replaceAll("\n", " ") ?? "",
        response: response.properties?.["isEventStream"] === undefined ? response : undefined,
      };
    });
  } finally {
    api.close();
  }
}

const permissionOf = ({ rule }: Route): string | undefined => (typeof rule === "string" ? undefined : rule[0]);

function tableOf(rows: readonly Described[]): string {
  const hasPermissions = rows.some(({ route }) => permissionOf(route) !== undefined);
  const shown = new Set<string>();
  const lines = rows.map(({ method, path, route, description, request, response }) => {
    const fields = shapeOf(request, shown);
    const line = `\`${method} ${path.replace(NAME, (_, name: string) => name.toUpperCase())}\``;
    const shape = response === undefined ? undefined : shapeOf(response, shown);
    const result = shape === undefined ? "server-sent events" : `\`${shape === "" ? "{}" : shape}\``;
    const needs = hasPermissions ? [permissionOf(route)?.replace(/.+/, "`$&`") ?? ""] : [];
    return [
      fields === "" ? line : `${line}<br>\`${fields}\``,
      ...needs,
      description === "" ? result : `${result}<br>${description}`,
    ];
  });
  const titles = ["Request", ...(hasPermissions ? ["Needs"] : []), "Response"];
  const row = (cells: readonly string[]): string => `| ${cells.join(" | ")} |\n`;
  return `${row(titles)}|${"---|".repeat(titles.length)}\n${lines.map(row).join("")}`;
}

/** As in `{"to","force"?}`. A long shape is abbreviated if the table has `shown` it. Empty: it has no fields. */
function shapeOf(schema: JsonSchema, shown: Set<string>): string {
  const { items, properties = {}, required = [] } = schema;
  const anyOf = schema.anyOf?.filter(({ type }) => type !== "null");
  if (anyOf !== undefined) return anyOf.length === 1 ? shapeOf(anyOf[0] ?? {}, shown) : "";
  if (items !== undefined) return shapeOf(items, shown).replace(/.+/, "[$&]");
  const names = Object.keys(properties);
  if (names.length === 0 || schema["maxProperties"] === 1) return ""; // a key or a value
  const isRepeated = names.length > 4 && shown.has(names.join());
  shown.add(names.join());
  if (isRepeated) return `{"${names[0]}",…}`;
  const fields = Object.entries(properties).map(
    ([name, field]) => `"${name}"${required.includes(name) ? "" : "?"}${shapeOf(field, shown).replace(/.+/, ":$&")}`,
  );
  return `{${fields.join(",")}}`;
}

const json = (schema: JsonSchema): object => ({ "application/json": { schema } });
const text = { type: "string" };
const error = {
  type: "object",
  properties: { code: text, message: text, retry: text },
  required: ["code", "message", "retry"],
};

function operationOf({ id, method, path, route, description, request, response }: Described): object {
  const { properties = {}, required = [] } = request;
  const inPath = [...path.matchAll(NAME)].map(([, name]) => ({ name, in: "path", required: true, schema: text }));
  const inQuery = Object.entries(method === "GET" ? properties : {}).map(([name, schema]) => ({
    ...{ name, in: "query", required: required.includes(name), schema },
  }));
  const permission = permissionOf(route);
  const notes = [
    description.replace(/\[(.+?)\]\(.+?\)/g, "$1"), // the links are relative to the page
    permission === undefined ? "" : `Needs the permission \`${permission}\`.`,
    method === "POST" && route.effect !== "once" ? "It is safe to repeat." : "",
  ];
  const explanation = notes.filter((note) => note !== "").join(" ");
  const content = response === undefined ? { "text/event-stream": { schema: text } } : json(response);
  return {
    operationId: id,
    tags: [id.split(".")[0]],
    summary: route.operation.replace(/^serve /, ""),
    description: explanation === "" ? undefined : explanation,
    security: route.rule === "public" ? [] : undefined,
    parameters: inPath.length + inQuery.length === 0 ? undefined : [...inPath, ...inQuery],
    requestBody: method === "GET" ? undefined : { required: required.length > 0, content: json(request) },
    responses: { 200: { description: "Success", content }, default: { $ref: "#/components/responses/Error" } },
  };
}

/** One line for each path, so that a diff shows which have changed. */
function openApiOf(routes: readonly Described[]): string {
  const description = "The JSON routes of http-api.md. That page also has the requests for the contents of files.";
  const head = {
    openapi: "3.1.0",
    info: {
      title: "Althing HTTP API",
      version: "1",
      description,
      license: { name: "Apache-2.0", identifier: "Apache-2.0" },
    },
    servers: [
      { url: `{origin}${API_PREFIX.slice(0, -1)}`, variables: { origin: { default: "http://127.0.0.1:7400" } } },
    ],
    security: [{ token: [] }, { certificate: [] }, {}],
    components: {
      securitySchemes: { token: { type: "http", scheme: "bearer" }, certificate: { type: "mutualTLS" } },
      responses: {
        Error: {
          description: "Failure",
          content: json({ type: "object", properties: { error }, required: ["error"] }),
        },
      },
    },
  };
  const paths = [...Map.groupBy(routes, ({ path }) => path)].map(([path, same]) => {
    const operations = Object.fromEntries(same.map((one) => [one.method.toLowerCase(), operationOf(one)]));
    return `    "/${path}": ${JSON.stringify(operations)}`;
  });
  const lines = Object.entries(head).map(([name, value]) => `  "${name}": ${JSON.stringify(value)},\n`);
  return `{\n${lines.join("")}  "paths": {\n${paths.join(",\n")}\n  }\n}\n`;
}
