/** `npm run postgres`: creates the image of an empty PostgreSQL for the schema mirror. `npm ci` also runs it. */
import { makePostgresCopy } from "./lib/postgres-copy.ts";

await makePostgresCopy();
