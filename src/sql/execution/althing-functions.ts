/** The functions of the schema `althing`. A feature adds its own here. */
import type { SessionFunction } from "../query/query-plan.ts";
import { fileFunctions } from "./file-functions.ts";
import { sagaFunctions } from "./saga-functions.ts";

export const althingFunctions: readonly SessionFunction[] = [...sagaFunctions, ...fileFunctions];
