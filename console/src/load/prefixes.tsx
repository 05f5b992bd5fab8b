/** Shows which key prefixes take up a project's space. Selecting a prefix breaks it down further. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Bytes, either, toName, toQuery } from "../api/bytes";
import { get } from "../api/client";
import type { PrefixGroup, PrefixPage, PrefixTotals } from "../api/types";
import { bytes, number, percent } from "../format";
import { useDatabase } from "../keys/database";
import { FiguresHead, Icon } from "../ui/parts";
import { ScanStatus, useScan } from "./scan";

const SHOWN = 12;
const EMPTY: PrefixPage = { prefixes: [], total: { keys: 0, bytes: 0, keys_without_ttl: 0 }, next: "" };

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

function Figures({ totals }: { totals: PrefixTotals }): JSX.Element {
    return (
        <>
            <td class="figure">{number(totals.keys)}</td>
            <td class="figure">{bytes(totals.bytes)}</td>
            <td class="figure">{percent(totals.keys_without_ttl, totals.keys)}</td>
        </>
    );
}

function Breakdown({ project, prefix, onOpen }: { project: string; prefix: Bytes; onOpen: (prefix: Bytes) => void }): JSX.Element {
    const database = useDatabase();
    const scan = useScan(EMPTY, async (found, after, signal) => {
        const page = await get<PrefixPage>("prefixes", { project, ...database, prefix, after, limit: String(SHOWN) }, { signal });
        return { ...page, prefixes: largest([...found.prefixes, ...page.prefixes]), total: add(found.total, page.total, 1) };
    });
    const { prefixes, unfinished, total } = scan.found;
    const groups = largest(unfinished === undefined ? prefixes : [...prefixes, unfinished]);
    const others = groups.reduce((rest, group) => add(rest, group, -1), total);
    return (
        <>
            <ScanStatus scan={scan} n_keys={total.keys} />
            {total.keys > 0 && (
                <table class="figures">
                    <FiguresHead name="Prefix" figures={["Keys", "Size", "No TTL"]} />
                    <tbody>
                        {groups.map((group) => {
                            const name = either(group.prefix, group.prefix_base64);
                            return (
                                <tr key={toQuery(name)}>
                                    <th scope="row">
                                        <button type="button" class="quiet inline code" onClick={() => onOpen(name)}>
                                            {toName(name)}
                                        </button>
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
    const [path, setPath] = useState<Bytes[]>([]);
    const prefix = path.at(-1) ?? "";
    return (
        <>
            {path.length > 0 && (
                <p class="wraps">
                    <button type="button" class="quiet inline" data-focus onClick={() => setPath(path.slice(0, -1))}>
                        <Icon name="back" /> Back
                    </button>{" "}
                    Keys that start with <span class="code">{toName(prefix)}</span>
                </p>
            )}
            <Breakdown key={toQuery(prefix)} project={project} prefix={prefix} onOpen={(opened) => setPath([...path, opened])} />
        </>
    );
}
