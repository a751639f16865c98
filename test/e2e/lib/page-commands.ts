/** The `althing` commands that a Markdown page shows, in code blocks and in code spans. */

/** The arguments of each command, without variables, redirections, comments and quotes. */
export function shellCommands(page: string): readonly (readonly string[])[] {
  const fenced = /^```(\w*)\n(.*?)^```/gms;
  const blocks = [...page.matchAll(fenced)].flatMap(([, language, code = ""]) => (language === "" ? [code] : []));
  const spans = [...page.replace(fenced, "").matchAll(/`([^`]+)`/g)].map(([, span = ""]) => span.replace("\n", " "));
  return [...blocks.flatMap((block) => block.split("\n")), ...spans].flatMap((line) => {
    const found = /(?:^ *(?:\$ )?(?:\w+=\S+ )*|\$\()(?:npx )?althing (\S.*)/.exec(line)?.[1];
    if (found === undefined) return [];
    const words: readonly string[] = found.match(/'[^']*'|"[^"]*"|\)|[^\s)]+/g) ?? [];
    const end = words.findIndex((word) => /^[#&|<>)]/.test(word));
    return [words.slice(0, end === -1 ? undefined : end).map((word) => word.replace(/^(['"])(.*)\1$/, "$2"))];
  });
}
