import { render } from "preact";

import { App } from "./app";
import "./app.css";
import { restoreTheme } from "./theme";
import { keepFocus } from "./ui/focus";

restoreTheme();
keepFocus();
const root = document.getElementById("app");
if (root !== null) {
    render(<App />, root);
}
