/** Polls the cluster status on every page, so that the browser tab can indicate a problem. */
import { useEffect } from "preact/hooks";

import { get, learnNodes } from "../api/client";
import type { Cluster } from "../api/types";
import { type Loaded, useLoaded } from "../ui/hooks";
import type { Tone } from "../ui/parts";

const LOOKED_AT_MS = 2000;
const BESIDE_MS = 10_000;
const TIMEOUT_MS = 4000;

async function load(signal: AbortSignal): Promise<Cluster> {
    const cluster = await get<Cluster>("cluster", {}, { signal, timeout_ms: TIMEOUT_MS });
    learnNodes(cluster.nodes.map((node) => node.url));
    return cluster;
}

/** `may` is true if the signed-in user is allowed to read the cluster status. */
export function useCluster(may: boolean, is_looked_at: boolean): Loaded<Cluster | null> {
    return useLoaded<Cluster | null>(
        may ? "cluster" : "no cluster",
        may ? load : () => Promise.resolve(null),
        may ? (is_looked_at ? LOOKED_AT_MS : BESIDE_MS) : undefined,
    );
}

export function toneOf({ data, error }: Loaded<Cluster | null>): Tone {
    if (error?.status === 0) {
        return "critical";
    }
    if (data === null) {
        return "plain";
    }
    if (data.state === "down" || data.problems.some((problem) => problem.severity === "critical")) {
        return "critical";
    }
    return data.state === "good" ? "good" : "warning";
}

const SIGNS: Partial<Record<Tone, [string, string]>> = { warning: ["#b06a00", "!"], critical: ["#b3261e", "×"] };

/** Updates the tab's icon to reflect the cluster's health. */
export function useTabIcon(tone: Tone): void {
    useEffect(() => {
        const icon = document.querySelector<HTMLLinkElement>("link[rel=icon]");
        const sign = SIGNS[tone];
        if (icon === null) {
            return;
        }
        if (sign === undefined) {
            icon.href = "./icon.svg";
            return;
        }
        const [colour, letter] = sign;
        const drawing =
            `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><rect width="32" height="32" rx="8" fill="${colour}"/>` +
            `<text x="16" y="25" text-anchor="middle" font-family="sans-serif" font-weight="700" font-size="26" fill="#fff">${letter}</text></svg>`;
        icon.href = `data:image/svg+xml,${encodeURIComponent(drawing)}`;
    }, [tone]);
}
