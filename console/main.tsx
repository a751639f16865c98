/** Starts the console. */

import { render } from "preact";
import { watchCluster } from "./data/cluster.ts";
import { takeHandover } from "./data/handover.ts";
import { startSession } from "./data/login.ts";
import { watchRoute } from "./data/route.ts";
import { startTheme } from "./data/theme.ts";
import { Shell } from "./shell.tsx";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/pages.css";
import "./styles/sql-and-files.css";

startTheme();
takeHandover();
startSession();
watchRoute();
watchCluster();
render(<Shell />, document.body);
