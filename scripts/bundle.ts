/** The step of `npm run build` after `tsc -b`: writes the code and the types that the package ships. */
import { makeBundle } from "./lib/bundle.ts";
import { copyDeclarations } from "./lib/declarations.ts";

await makeBundle();
copyDeclarations();
