/** Selects the light or dark theme. It follows the system setting until the user chooses one. */
const STORED = "invoke-kv-theme";

export type Theme = "light" | "dark";

export function currentTheme(): Theme {
    const chosen = document.documentElement.dataset["theme"];
    if (chosen === "light" || chosen === "dark") {
        return chosen;
    }
    return matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
}

export function chooseTheme(theme: Theme): void {
    document.documentElement.dataset["theme"] = theme;
    localStorage.setItem(STORED, theme);
}

export function restoreTheme(): void {
    const stored = localStorage.getItem(STORED);
    if (stored === "light" || stored === "dark") {
        document.documentElement.dataset["theme"] = stored;
    }
}
