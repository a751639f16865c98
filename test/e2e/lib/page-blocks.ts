/** The shell, SQL and Python blocks of a Markdown page, as parts of one bash script. */

export interface PageBlock {
  /** As on the page. */
  readonly text: string;
  readonly script: string;
}

/** A block without a language is shell code if it starts like this. Otherwise it is output, a diagram or a file. */
const SHELL =
  /^(?:\$ |\(\w|[A-Za-z_]+=\S|(?:npm|npx|node|export|mkdir|cat|cp|openssl|useradd|curl|psql|etcdctl|aws|rclone|restic|docker|helm|kube[\w-]+) [^ ])/;
const SQL = /^(?:SELECT|INSERT|UPDATE|DELETE|CREATE|ALTER|BEGIN|COPY|SET)\b/;

export function pageBlocks(page: string): readonly PageBlock[] {
  return [...page.matchAll(/^```(\w*)\n(.*?)^```/gms)].flatMap(([, given = "", text = ""]) => {
    const language = given !== "" ? given : SHELL.test(text) ? "sh" : SQL.test(text) ? "sql" : "";
    if (language === "sh") return { text, script: text.startsWith("$ ") ? withoutOutput(text) : text };
    // `sql` and `python` are functions of the script.
    return ["sql", "python"].includes(language) ? { text, script: `${language} <<'BLOCK'\n${text}BLOCK\n` } : [];
  });
}

/** A command follows `$ `, and continues after a backslash or inside single quotes. */
function withoutOutput(session: string): string {
  let script = "";
  for (const line of session.split("\n")) {
    const continues = script.endsWith("\\\n") || script.split("'").length % 2 === 0;
    if (continues || line.startsWith("$ ")) script += `${continues ? line : line.slice(2)}\n`;
  }
  return script;
}
