/** The last step of `npm run build`: bundles the `althing` command. */
import { makeBundle } from "./lib/bundle.ts";

await makeBundle();
