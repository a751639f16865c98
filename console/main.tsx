/** Starts the console. */
import { render } from "preact";
import { watchCluster } from "./data/cluster.ts";
import { watchRoute } from "./data/route.ts";
import { startTheme } from "./data/theme.ts";
import { Shell } from "./shell.tsx";
import "./styles/base.css";
import "./styles/components.css";
import "./styles/pages.css";

startTheme();
watchRoute();
watchCluster();
render(<Shell />, document.body);
