/** Shows which key prefixes take up a project's space. Selecting a prefix breaks it down further. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, either, toName, toQuery } from "../api/bytes";
import { get } from "../api/client";
import type { PrefixGroup, PrefixPage, PrefixTotals } from "../api/types";
import { bytes, number, percent } from "../format";
import { Button, FiguresHead, Icon } from "../ui/parts";
import { DatabaseLabel, hasOtherDatabases } from "./database-label";
import { ScanStatus, useScan } from "./scan";

const SHOWN = 12;
const FIGURES = ["Keys", "Size", "No TTL"];
const EMPTY: PrefixPage = { prefixes: [], total: { keys: 0, bytes: 0, keys_without_ttl: 0 }, next: "" };

/** The keys to break down. Without `db`, they are those of all databases. */
interface Scope {
    prefix: Bytes;
    db?: string;
}

function add(left: PrefixTotals, right: PrefixTotals, sign: 1 | -1): PrefixTotals {
    return {
        keys: left.keys + sign * right.keys,
        bytes: left.bytes + sign * right.bytes,
        keys_without_ttl: left.keys_without_ttl + sign * right.keys_without_ttl,
    };
}

function largest(groups: PrefixGroup[]): PrefixGroup[] {
    return groups.toSorted((one, other) => other.bytes - one.bytes).slice(0, SHOWN);
}

function sumByDatabase(parts: PrefixGroup[]): PrefixGroup[] {
    const sums = new Map<number, PrefixGroup>();
    for (const { db = 0, ...part } of parts) {
        sums.set(db, { db, ...add(sums.get(db) ?? EMPTY.total, part, 1) });
    }
    return [...sums.values()];
}

function Figures({ totals }: { totals: PrefixTotals }): JSX.Element {
    return (
        <>
            <td class="figure">{number(totals.keys)}</td>
            <td class="figure">{bytes(totals.bytes)}</td>
            <td class="figure">{percent(totals.keys_without_ttl, totals.keys)}</td>
        </>
    );
}

function Databases({ databases, onOpen }: { databases: PrefixGroup[]; onOpen: (scope: Scope) => void }): JSX.Element {
    return (
        <table class="figures">
            <FiguresHead name="Database" figures={FIGURES} />
            <tbody>
                {databases.map((totals) => (
                    <tr key={totals.db}>
                        <th scope="row">
                            <Button class="quiet inline" onClick={() => onOpen({ prefix: "", db: String(totals.db) })}>
                                Database {totals.db}
                            </Button>
                        </th>
                        <Figures totals={totals} />
                    </tr>
                ))}
            </tbody>
        </table>
    );
}

function Breakdown({ project, scope, onOpen }: { project: string; scope: Scope; onOpen: (scope: Scope) => void }): JSX.Element {
    const scan = useScan(EMPTY, async (found, after, signal) => {
        const page = await get<PrefixPage>("prefixes", { project, ...scope, after, limit: String(SHOWN) }, { signal });
        return {
            ...page,
            prefixes: largest([...found.prefixes, ...page.prefixes]),
            total: add(found.total, page.total, 1),
            databases: sumByDatabase([...(found.databases ?? []), ...(page.databases ?? [])]),
        };
    });
    const { prefixes, unfinished, total } = scan.found;
    const databases = scope.db === undefined ? (scan.found.databases ?? []) : [];
    const groups = largest(unfinished === undefined ? prefixes : [...prefixes, unfinished]);
    const others = groups.reduce((rest, group) => add(rest, group, -1), total);
    return (
        <>
            <ScanStatus scan={scan} n_keys={total.keys} />
            {hasOtherDatabases(databases) && <Databases databases={databases} onOpen={onOpen} />}
            {total.keys > 0 && (
                <table class="figures">
                    <FiguresHead name="Prefix" figures={FIGURES} />
                    <tbody>
                        {groups.map((group) => {
                            const name = either(group.prefix, group.prefix_base64);
                            const db = scope.db ?? String(group.db ?? 0);
                            return (
                                <tr key={`${db} ${toQuery(name)}`}>
                                    <th scope="row">
                                        <Button class="quiet inline code" onClick={() => onOpen({ prefix: name, db })}>
                                            {toName(name)}
                                        </Button>
                                        <DatabaseLabel entry={group} list={databases} />
                                    </th>
                                    <Figures totals={group} />
                                </tr>
                            );
                        })}
                        {others.keys > 0 && (
                            <tr>
                                <th scope="row">{groups.length > 0 ? "Other keys" : "All keys"}</th>
                                <Figures totals={others} />
                            </tr>
                        )}
                    </tbody>
                </table>
            )}
            {groups.length > 0 && <p class="hint">Select a prefix to break it down.</p>}
        </>
    );
}

export function Prefixes({ project }: { project: string }): JSX.Element {
    const [path, setPath] = useState<Scope[]>([]);
    const scope = path.at(-1) ?? { prefix: "" };
    return (
        <>
            {path.length > 0 && (
                <p class="wraps">
                    <Button class="quiet inline" data-focus onClick={() => setPath(path.slice(0, -1))}>
                        <Icon name="back" /> Back
                    </Button>{" "}
                    Keys of database {scope.db}
                    {scope.prefix !== "" && " that start with "}
                    <span class="code">{toName(scope.prefix)}</span>
                </p>
            )}
            <Breakdown key={path.length} project={project} scope={scope} onOpen={(opened) => setPath([...path, opened])} />
        </>
    );
}
