/**
 * Runs before each test file, and sets the seed of the properties that have none. Without it, fast-check draws a seed
 * from the clock, or uses the one that an earlier file of the same process has set. `ALTHING_LONG=1` tries new cases.
 */
import * as fc from "fast-check";

if (process.env["ALTHING_LONG"] === "1") fc.resetConfigureGlobal();
else fc.configureGlobal({ seed: 1 });
