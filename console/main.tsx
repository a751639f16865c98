/** Starts the console. */
import { render } from "preact";
import { watchCluster } from "./data/cluster.ts";
import { watchRoute } from "./data/route.ts";
import { startTheme } from "./data/theme.ts";
import { Shell } from "./shell.tsx";
import "./style.css";

startTheme();
watchRoute();
watchCluster();
render(<Shell />, document.body);
