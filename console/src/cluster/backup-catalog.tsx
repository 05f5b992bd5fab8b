/** Shows what can be restored: the periods that the archive covers, and the backups in the target. */
import type { JSX } from "preact";

import type { Backup, BackupCatalog } from "../api/types";
import { ago, bytes, dateAndTime, number, plural } from "../format";
import { useGet } from "../ui/hooks";
import { Failure, type Tone } from "../ui/parts";

const EVERY_MS = 15_000;

const TONES: Record<Backup["state"], Tone> = {
    verified: "good",
    unverified: "plain",
    unfinished: "plain",
    partial: "warning",
    corrupt: "critical",
};

/** Shows a time with its offset from UTC, because the operator may restore on a host in another time zone. */
function Time({ at_ms }: { at_ms: number }): JSX.Element {
    const at = new Date(at_ms);
    const parts = new Intl.DateTimeFormat("en-GB", { timeZoneName: "shortOffset" }).formatToParts(at);
    const zone = parts.find(({ type }) => type === "timeZoneName")?.value ?? "";
    return <time dateTime={at.toISOString()}>{`${dateAndTime(at_ms)} ${zone.replace(/GMT(\+0$)?/, "UTC")}`}</time>;
}

function Windows({ catalog }: { catalog: BackupCatalog }): JSX.Element {
    const { windows, backups } = catalog;
    if (windows.length === 0) {
        const has_usable = backups.some(({ state }) => state === "verified" || state === "unverified");
        return <p>{has_usable ? "Only the backups themselves can be restored, because no archive continues them." : "There is no complete backup to restore."}</p>;
    }
    return (
        <>
            <p class="hint">Can be restored to any time</p>
            <ul aria-label="Restorable periods">
                {windows.map(({ from_ms, to_ms }) => (
                    <li key={from_ms}>
                        {/* Rounding the start down would show a second that cannot be restored. */}
                        from <Time at_ms={Math.min(Math.ceil(from_ms / 1000) * 1000, to_ms)} /> to <Time at_ms={to_ms} />
                    </li>
                ))}
            </ul>
            {windows.length > 1 && <p class="soon">The archive has gaps between these periods.</p>}
        </>
    );
}

function summaryOf({ total, backups }: BackupCatalog): string {
    const corrupt = backups.filter(({ state }) => state === "corrupt").length;
    const shown = backups.length < total ? `; the newest ${number(backups.length)} are listed` : "";
    return `${plural(total, "backup")} in the target${corrupt > 0 ? `, ${number(corrupt)} corrupt` : ""}${shown}`;
}

function BackupTable({ backups }: { backups: Backup[] }): JSX.Element {
    return (
        <div class="scrolls" tabIndex={0} role="region" aria-label="Backups in the target">
            <table>
                <thead>
                    <tr>
                        <th scope="col">Started</th>
                        <th scope="col">State</th>
                        <th scope="col" class="figure">
                            Size
                        </th>
                        <th scope="col">Name</th>
                    </tr>
                </thead>
                <tbody>
                    {backups.map((backup) => (
                        <tr key={backup.name}>
                            <th scope="row">
                                <Time at_ms={backup.begun_ms} />
                            </th>
                            <td>
                                <span class={`state ${TONES[backup.state]}`}>{backup.state}</span>
                            </td>
                            <td class="figure">{bytes(backup.bytes)}</td>
                            <td class="code">{backup.name}</td>
                        </tr>
                    ))}
                </tbody>
            </table>
        </div>
    );
}

export function BackupCatalogView({ now_ms }: { now_ms: number }): JSX.Element | null {
    const { data, error } = useGet<BackupCatalog>("backups", {}, EVERY_MS);
    if (data === null) {
        // Nodes of earlier releases lack the route, and the top of the page reports a lost connection.
        return error === null || error.status === 404 || error.status === 0 ? null : <Failure error={error} />;
    }
    if (data.listed_ms === null) {
        return (
            <p class="card catalog windows hint">
                This node has not received the list of backups since it started. The next hourly backup job sends it.
            </p>
        );
    }
    return (
        <div class="card catalog">
            <div class="windows">
                <Windows catalog={data} />
            </div>
            {data.backups.length > 0 && (
                <details>
                    <summary>
                        {summaryOf(data)} <span class="hint">(listed {ago(now_ms - data.listed_ms)})</span>
                    </summary>
                    <BackupTable backups={data.backups} />
                </details>
            )}
        </div>
    );
}
