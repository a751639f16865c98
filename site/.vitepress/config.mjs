// `npm run docs` writes the pages and the sidebar to `tmp/` before VitePress reads this file.
import { readFileSync } from "node:fs";

const sidebar = JSON.parse(readFileSync(new URL("../tmp/sidebar.json", import.meta.url), "utf8"));

/** GitHub's heading anchors, so that the same links work in the repository and on the site. */
const slugify = (heading) =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}\s_-]/gu, "")
    .trim()
    .replace(/\s/g, "-");

export default {
  title: "Althing",
  description: "A distributed data platform for Node.js: SQL, key-value store, object storage, workflows and MapReduce.",
  srcDir: "tmp/pages",
  cacheDir: "tmp/cache",
  outDir: "dist",
  markdown: {
    // The pages are plain Markdown: `<T>`, `{a}` and `{{` are text, not HTML, attributes or Vue templates.
    html: false,
    attrs: { disable: true },
    anchor: { slugify },
    config(markdown) {
      for (const name of ["text", "code_inline"]) {
        const render = markdown.renderer.rules[name];
        markdown.renderer.rules[name] = (...args) => render(...args).replaceAll("{{", "{<!---->{");
      }
    },
  },
  themeConfig: {
    nav: [
      { text: "Guide", link: "/guide/getting-started" },
      { text: "API", link: "/api/" },
      { text: "Architecture", link: "/ARCHITECTURE" },
      { text: "Changelog", link: "/CHANGELOG" },
    ],
    sidebar,
    outline: [2, 3],
    search: {
      provider: "local",
      // The main entry points rank first for their names. Otherwise guides rank above the generated reference and the
      // design pages. VitePress sends the function as source, so it cannot refer to anything outside of it.
      options: {
        miniSearch: {
          searchOptions: {
            boostDocument: (id, term) => {
              const pages = { open: "althing", start: "althing", saga: "althing/saga", connect: "althing/client" };
              // TypeDoc may add a number to the name of a page.
              if (id.replace(/-\d+\.html/, ".html") === `/api/${pages[term]}.html#${term}`) return 4;
              return /^\/(api|design|internals)\//.test(id) ? 0.3 : 1;
            },
          },
        },
      },
    },
  },
};
