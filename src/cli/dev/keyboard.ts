/** The commands that a running `althing dev` takes from the keyboard, or from a program with `--json`. */
export type DevAction =
  | { readonly type: "kill-leader" }
  | { readonly type: "kill"; readonly id: number }
  | { readonly type: "restart"; readonly id: number | undefined }
  | { readonly type: "console" }
  | { readonly type: "status" }
  | { readonly type: "help" }
  | { readonly type: "quit" };

export const KEYS_HELP = "c open the console · k kill the leader · 1-9 kill that node · r restart · s status · q quit";

/** On a terminal in raw mode, Ctrl-C and Ctrl-D arrive as characters. */
const keys: Readonly<Record<string, DevAction>> = {
  c: { type: "console" },
  k: { type: "kill-leader" },
  r: { type: "restart", id: undefined },
  s: { type: "status" },
  h: { type: "help" },
  "?": { type: "help" },
  q: { type: "quit" },
  "\u0003": { type: "quit" },
  "\u0004": { type: "quit" },
};

/** `key` is one character. */
export function actionOfKey(key: string): DevAction | undefined {
  return /^[1-9]$/.test(key) ? { type: "kill", id: Number(key) } : keys[key];
}

/** The action of one line on stdin with `--json`: `kill [ID]`, `restart [ID]`, `status`, `quit`. */
export function actionOfLine(line: string): DevAction | undefined {
  const [word, argument, ...rest] = line.trim().split(/\s+/);
  if (rest.length > 0 || (argument !== undefined && !/^[1-9]$/.test(argument))) return undefined;
  const id = argument === undefined ? undefined : Number(argument);
  switch (word) {
    case "kill":
      return id === undefined ? { type: "kill-leader" } : { type: "kill", id };
    case "restart":
      return { type: "restart", id };
    case "status":
      return id === undefined ? { type: "status" } : undefined;
    case "quit":
      return id === undefined ? { type: "quit" } : undefined;
    default:
      return undefined;
  }
}
