/** Pages have addresses behind the #, so that the server has one page to serve. */
import { useEffect, useState } from "preact/hooks";

import { type Bytes, fromQuery, toQuery } from "./api/bytes";

/** What stands beside the list of keys. */
export type Shown = { key: Bytes } | "changes" | "new";

export type Page =
    | { name: "cluster" }
    | { name: "projects" }
    | { name: "keys"; project: string; show?: Shown }
    | { name: "load"; project: string }
    | { name: "settings"; project: string };

export function parse(hash: string): Page {
    const [first, second, third, fourth] = hash.replace(/^#\/?/, "").split("/");
    if (first !== "projects") {
        return { name: "cluster" };
    }
    if (second === undefined || second === "") {
        return { name: "projects" };
    }
    let project = second;
    try {
        project = decodeURIComponent(second);
    } catch {
        // Typed by hand: it stands for itself.
    }
    switch (third) {
        case "load":
        case "settings":
            return { name: third, project };
        case "key":
            return { name: "keys", project, show: { key: fromQuery(fourth ?? "") } };
        case "changes":
        case "new":
            return { name: "keys", project, show: third };
        default:
            return { name: "keys", project };
    }
}

export function link(page: Page): string {
    switch (page.name) {
        case "cluster":
            return "#/";
        case "projects":
            return "#/projects";
        case "keys": {
            const base = `#/projects/${encodeURIComponent(page.project)}`;
            if (page.show === undefined) {
                return base;
            }
            return typeof page.show === "string" ? `${base}/${page.show}` : `${base}/key/${toQuery(page.show.key)}`;
        }
        case "load":
        case "settings":
            return `#/projects/${encodeURIComponent(page.project)}/${page.name}`;
    }
}

export function usePage(): Page {
    const [hash, setHash] = useState(location.hash);
    useEffect(() => {
        const listen = (): void => setHash(location.hash);
        addEventListener("hashchange", listen);
        listen(); // Effects run after the paint, so the address may have changed since the render.
        return () => removeEventListener("hashchange", listen);
    }, []);
    return parse(hash);
}

export function go(page: Page): void {
    location.hash = link(page);
}
