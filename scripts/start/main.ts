/**
 * The entry point of a build. `npm start` starts its nodes with it, so one that is restarted after a change to the
 * sources runs those instead (start-build/never-stale).
 */
import { dirname } from "node:path";
import { root } from "../lib/repository.ts";
import { isCurrent } from "./builds.ts";

/** Replaced by `build.ts`: this file in the build. */
declare const ALTHING_MAIN: string;

const sources = new URL("../../src/cli/main.ts", import.meta.url);
if (isCurrent(root, dirname(ALTHING_MAIN))) void import("../../src/cli/main.ts");
else void import(sources.href);
