/** Routes are stored in the URL fragment, so the server needs to serve only one page. */
import { useEffect, useState } from "preact/hooks";

import { type Bytes, fromQuery, toQuery } from "./api/bytes";

/** The contents of the panel next to the list of keys. */
export type Shown = { key: Bytes } | "changes" | "new";

/** Database 0 has no `db`, because nodes of earlier releases refuse that parameter. */
export interface Database {
    db?: string;
}

export const DATABASES = Array.from({ length: 16 }, (_, db) => String(db));

export function databaseOf(db = "0"): Database {
    return db === "0" ? {} : { db };
}

export type Page =
    | { name: "cluster" }
    | { name: "projects" }
    | { name: "keys"; project: string; db?: string; show?: Shown }
    | { name: "queues"; project: string; db?: string }
    | { name: "prompt"; project: string; db?: string }
    | { name: "settings" | "connect" | "usage" | "load"; project: string };

export function parse(hash: string): Page {
    const [first, second, ...rest] = hash.replace(/^#\/?/, "").split("/");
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
        // A manually typed URL may have invalid escapes, so use the text literally.
    }
    const database = databaseOf(rest[0] === "db" ? rest.splice(0, 2)[1] : undefined);
    const [third, fourth] = rest;
    switch (third) {
        case "queues":
        case "prompt":
            return { name: third, project, ...database };
        case "load":
        case "usage":
        case "connect":
        case "settings":
            return { name: third, project };
        case "key":
            return { name: "keys", project, ...database, show: { key: fromQuery(fourth ?? "") } };
        case "changes":
        case "new":
            return { name: "keys", project, ...database, show: third };
        default:
            return { name: "keys", project, ...database };
    }
}

function projectLink(page: { project: string; db?: string }): string {
    return `#/projects/${encodeURIComponent(page.project)}${page.db === undefined ? "" : `/db/${page.db}`}`;
}

export function link(page: Page): string {
    switch (page.name) {
        case "cluster":
            return "#/";
        case "projects":
            return "#/projects";
        case "keys": {
            const base = projectLink(page);
            if (page.show === undefined) {
                return base;
            }
            return typeof page.show === "string" ? `${base}/${page.show}` : `${base}/key/${toQuery(page.show.key)}`;
        }
        case "queues":
        case "load":
        case "prompt":
        case "usage":
        case "connect":
        case "settings":
            return `${projectLink(page)}/${page.name}`;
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
