/** Exports and imports keys in the same formats as the command line. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { send } from "../api/client";
import { bytes, plural } from "../format";
import { download } from "../ui/download";
import { useAction } from "../ui/hooks";
import { Button, Dialog, Failure, Field, Form, Notice, Radio, TextField } from "../ui/parts";
import { useDatabase } from "./database";

interface Counted {
    keys: number;
    bytes: number;
    torn?: number;
    left_out_columns?: string[];
    left_out_tables?: string[];
    evicted_keys?: number;
    bytes_to_evict?: number;
    may_be_truncated?: boolean;
    may_have_conflicts?: boolean;
}

/** Reports what the import could not rule out. */
function Doubts({ counted }: { counted: Counted }): JSX.Element {
    return (
        <>
            {counted.may_be_truncated === true && (
                <Notice tone="warning" title="The file may be truncated">
                    <p>The SQL dump lacks its closing line. Check that the number of keys is what you expect.</p>
                </Notice>
            )}
            {counted.left_out_tables !== undefined && (
                <Notice tone="warning" title="The table is empty">
                    <p>The SQL dump has rows only in other tables, which are skipped. They include {counted.left_out_tables.join(", ")}.</p>
                    <p>If they are partitions of the table, create the dump with pg_dump --load-via-partition-root.</p>
                </Notice>
            )}
            {counted.may_have_conflicts === true && (
                <Notice tone="warning" title="Some keys may conflict">
                    <p>
                        The file has too many keys to check, or rows with the same key differ in a skipped column. The last value of each key
                        wins. The command line says which applies.
                    </p>
                </Notice>
            )}
        </>
    );
}

/** Reports evictions from other databases. The import fails if its own keys may be evicted. */
function Evictions({ counted }: { counted: Counted }): JSX.Element | null {
    const { evicted_keys = 0, bytes_to_evict = 0 } = counted;
    return evicted_keys + bytes_to_evict === 0 ? null : (
        <Notice tone="warning" title="The import takes space from the project's cache">
            {evicted_keys > 0 && <p>It has evicted {plural(evicted_keys, "key")} from other databases.</p>}
            {bytes_to_evict > 0 && <p>About {bytes(bytes_to_evict)} will be evicted from other databases.</p>}
        </Notice>
    );
}

const FORMATS = [
    ["lines", "Lines", "JSON Lines, which preserves all types, databases, binary values and expiries", "jsonl"],
    ["object", "Object", "One JSON object; for values that are JSON, without expiries", "json"],
    ["csv", "Table", "CSV for spreadsheets; for values that are text", "csv"],
] as const;

/** Returns the query for all databases or only the shown one, and the checkbox that chooses. */
function useDatabaseChoice(): [Record<string, string>, JSX.Element] {
    const { db = "0" } = useDatabase();
    const [is_single, setSingle] = useState(db !== "0");
    return [
        is_single ? { db } : {},
        <label class="check">
            <input type="checkbox" checked={is_single} onChange={() => setSingle(!is_single)} />
            Only database {db}, instead of the whole project
        </label>,
    ];
}

export function Export({ project, onClose }: { project: string; onClose: () => void }): JSX.Element {
    const [format, setFormat] = useState<(typeof FORMATS)[number][0]>("lines");
    const [database, choice] = useDatabaseChoice();
    const [prefix, setPrefix] = useState("");
    const { busy, error, run } = useAction();
    const save = (): void =>
        run(async () => {
            const name = `${project}.${FORMATS.find(([value]) => value === format)?.[3] ?? format}`;
            await download("export", { project, ...database, format, ...(prefix === "" ? {} : { prefix }) }, name);
            onClose();
        });
    return (
        <Dialog title="Export keys" onClose={onClose}>
            <Form onSubmit={save}>
                <fieldset class="options">
                    <legend>Format</legend>
                    {FORMATS.map(([value, label, hint]) => (
                        <Radio key={value} name="format" checked={format === value} onChange={() => setFormat(value)}>
                            {label} <span class="hint">{hint}</span>
                        </Radio>
                    ))}
                </fieldset>
                <TextField
                    label="Only keys that begin with"
                    hint="leave empty to export all keys"
                    text={prefix}
                    onText={setPrefix}
                    input={{ class: "code", spellcheck: false }}
                />
                {choice}
                <Failure error={error} />
                <div class="buttons">
                    <button type="submit" class="primary" disabled={busy}>
                        {busy ? "Reading the keys…" : "Export"}
                    </button>
                </div>
            </Form>
        </Dialog>
    );
}

const STRATEGIES = [
    ["merge", "Merge with existing keys", "Keys of the same name are overwritten"],
    ["replace", "Replace everything", "Deletes the keys that are not in the file"],
] as const;

/** Validates the file as soon as it is chosen, and allows the import only if it is valid. */
export function Import(props: { project: string; onClose: () => void; onDone: () => void }): JSX.Element {
    const [file, setFile] = useState<File | null>(null);
    const [strategy, setStrategy] = useState<"merge" | "replace">("merge");
    const [checked, setChecked] = useState<Counted | null>(null);
    const [done, setDone] = useState<Counted | null>(null);
    const { busy, error, run, clear } = useAction();
    const [database, choice] = useDatabaseChoice();
    const query = { project: props.project, ...database, strategy };
    const check = (chosen: File | null, how = strategy): void => {
        setFile(chosen);
        setStrategy(how);
        setChecked(null);
        clear();
        if (chosen !== null) {
            run(async () => {
                setChecked(await send<Counted>("POST", "import", { ...query, strategy: how, dry_run: "1" }, chosen));
            });
        }
    };
    useEffect(() => (file === null ? undefined : check(file)), [database["db"]]);
    const start = (): void =>
        run(async () => {
            if (file !== null) {
                setDone(await send<Counted>("POST", "import", query, file));
                props.onDone();
            }
        });
    if (done !== null) {
        return (
            <Dialog title="Import keys" onClose={props.onClose}>
                <Notice tone="good" title={`${plural(done.keys, "key")} imported`} role="status" />
                <Doubts counted={done} />
                <Evictions counted={done} />
                <div class="buttons">
                    <Button class="primary" onClick={props.onClose}>
                        Done
                    </Button>
                </div>
            </Dialog>
        );
    }
    return (
        <Dialog title="Import keys" onClose={props.onClose}>
            <Form onSubmit={start}>
                <Field label="File" hint="an invoke-kv export, a CSV file, or a PostgreSQL, MySQL or SQLite table dump">
                    {(attributes) => (
                        <input
                            {...attributes}
                            type="file"
                            onChange={(event) => check(event.currentTarget.files?.[0] ?? null)}
                        />
                    )}
                </Field>
                <fieldset class="options">
                    <legend>Import strategy</legend>
                    {STRATEGIES.map(([value, label, hint]) => (
                        <Radio key={value} name="strategy" checked={strategy === value} disabled={busy} onChange={() => check(file, value)}>
                            {label} <span class="hint">{hint}</span>
                        </Radio>
                    ))}
                </fieldset>
                <fieldset disabled={busy}>{choice}</fieldset>
                {checked !== null && error === null && (
                    <Notice tone="good" role="status" title="The file is valid">
                        <p>
                            {plural(checked.keys, "key")}, {bytes(checked.bytes)}
                        </p>
                        {checked.torn !== undefined && (
                            <p>{plural(checked.torn, "collection")} changed during the export and may be inconsistent.</p>
                        )}
                        {checked.left_out_columns !== undefined && (
                            <p>Skipped columns: {checked.left_out_columns.join(", ")}</p>
                        )}
                    </Notice>
                )}
                {checked !== null && error === null && <Doubts counted={checked} />}
                {checked !== null && error === null && <Evictions counted={checked} />}
                <Failure error={error} />
                <div class="buttons">
                    <button
                        type="submit"
                        class={strategy === "replace" ? "danger" : "primary"}
                        disabled={busy || checked === null}
                    >
                        {busy ? "One moment…" : strategy === "replace" ? "Delete all keys, then import" : "Import"}
                    </button>
                </div>
            </Form>
        </Dialog>
    );
}
