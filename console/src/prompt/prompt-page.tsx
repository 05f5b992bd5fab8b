/** A command prompt. The node runs each command as the signed-in user. */
import type { JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";

import { toBase64, toShown } from "../api/bytes";
import { ApiError, request } from "../api/client";
import type { Session } from "../api/types";
import { useDatabase } from "../keys/database";
import { ProjectTab } from "../projects/project-tab";
import { Button, Dialog } from "../ui/parts";
import { splitLine, warningFor } from "./command-line";
import { Hints } from "./hints";
import { readReply, type Reply } from "./reply";

const KEPT = 100;
const REPORTS = /^\s*(info|cluster\s+(info|nodes)|client\s+(info|list))\b/i;

/** Commands can contain secrets, so their history stays in memory and ends with the session. */
const histories = new WeakMap<Session, string[]>();

interface Entry {
    id: number;
    line: string;
    /** Null while the command runs. */
    reply: Reply | null;
}

async function execute(line: string, query: Record<string, string>, signal: AbortSignal): Promise<Reply> {
    const body = splitLine(line)?.map((word) => ({ base64: toBase64(word) }));
    if (body === undefined) {
        return { text: "(error) A quoted argument must be closed, and followed by a space.", is_error: true };
    }
    try {
        return await readReply(await request("command", { method: "POST", query, body, signal, may_block: true }), REPORTS.test(line));
    } catch (error) {
        const cause = signal.aborted ? "Stopped waiting." : "The connection was lost.";
        const text = error instanceof ApiError ? `(error) ${error.code} ${error.message}` : `${cause} The command may have run.`;
        return { text, is_error: true };
    }
}

function useLine(session: Session): {
    line: string;
    setLine: (line: string) => void;
    recall: (step: number) => void;
    commit: () => void;
} {
    const [line, setLine] = useState("");
    const cursor = useRef({ back: 0, draft: "" });
    const history = histories.get(session) ?? [];
    const recall = (step: number): void => {
        const draft = cursor.current.back === 0 ? line : cursor.current.draft;
        const back = Math.max(0, Math.min(history.length, cursor.current.back + step));
        cursor.current = { back, draft };
        setLine(history[back - 1] ?? draft);
    };
    const commit = (): void => {
        histories.set(session, [line, ...history.filter((other) => other !== line)].slice(0, KEPT));
        cursor.current.back = 0;
        setLine("");
    };
    return { line, setLine, recall, commit };
}

function Transcript({ entries }: { entries: Entry[] }): JSX.Element {
    const log = useRef<HTMLDivElement>(null);
    useLayoutEffect(() => {
        log.current?.scrollTo(0, log.current.scrollHeight);
    }, [entries]);
    return (
        <div ref={log} class="shown transcript" role="log" aria-label="Replies" tabIndex={0}>
            {entries.length === 0 && <p class="hint">Commands run on live data, with your permissions. Try SCAN 0.</p>}
            {entries.map(({ id, line, reply }) => (
                <div key={id}>
                    <strong>&gt; {toShown(line)}</strong>
                    {reply === null ? <p class="hint">Waiting…</p> : <pre class={reply.is_error ? "failed" : ""}>{reply.text}</pre>}
                </div>
            ))}
        </div>
    );
}

function Confirmation(props: { line: string; warning: string; onRun: () => void; onClose: () => void }): JSX.Element {
    return (
        <Dialog title="Run this command?" onClose={props.onClose}>
            <p class="code wraps">{toShown(props.line)}</p>
            <p class="wraps">{props.warning} Only a backup can restore them.</p>
            <div class="buttons">
                <Button class="danger" onClick={props.onRun}>
                    Run the command
                </Button>
                <Button onClick={props.onClose}>
                    Cancel
                </Button>
            </div>
        </Dialog>
    );
}

function Prompt({ project, session }: { project: string; session: Session }): JSX.Element {
    const database = useDatabase();
    const { line, setLine, recall, commit } = useLine(session);
    const [entries, setEntries] = useState<Entry[]>([]);
    const [question, setQuestion] = useState<{ line: string; warning: string } | null>(null);
    const input = useRef<HTMLInputElement>(null);
    const running = useRef<AbortController | null>(null);
    const is_busy = entries.at(-1)?.reply === null;
    const stop = (): void => running.current?.abort();
    useLayoutEffect(() => stop, []);
    useLayoutEffect(() => {
        if (question === null) {
            input.current?.focus();
        }
    }, [question]);

    const run = async (text: string): Promise<void> => {
        const earlier = entries.slice(1 - KEPT);
        const entry = { id: (earlier.at(-1)?.id ?? 0) + 1, line: text, reply: null };
        running.current = new AbortController();
        setQuestion(null);
        setEntries([...earlier, entry]);
        setEntries([...earlier, { ...entry, reply: await execute(text, { project, ...database }, running.current.signal) }]);
    };
    const submit = (event: Event): void => {
        event.preventDefault();
        if (is_busy || line.trim() === "") {
            return;
        }
        const warning = warningFor(splitLine(line) ?? [], project, database.db ?? "0");
        commit();
        if (warning === null) {
            void run(line);
        } else {
            setQuestion({ line, warning });
        }
    };
    const press = (event: KeyboardEvent): void => {
        if (!event.isComposing && (event.key === "ArrowUp" || event.key === "ArrowDown")) {
            event.preventDefault();
            recall(event.key === "ArrowUp" ? 1 : -1);
        } else if (event.key === "Escape") {
            stop();
        }
    };
    return (
        <section class="card full" aria-label="Prompt">
            <Transcript entries={entries} />
            <form class="command-line" onSubmit={submit}>
                <input
                    ref={input}
                    class="code"
                    aria-label="Command"
                    aria-describedby="syntax"
                    autocomplete="off"
                    autocapitalize="off"
                    spellcheck={false}
                    value={line}
                    onInput={(event) => setLine(event.currentTarget.value)}
                    onKeyDown={press}
                />
                <button type="submit" class="primary">
                    Run
                </button>
                <Button disabled={!is_busy} onClick={stop}>
                    Stop
                </Button>
            </form>
            <Hints id="syntax" line={line} />
            {question !== null && <Confirmation {...question} onRun={() => void run(question.line)} onClose={() => setQuestion(null)} />}
        </section>
    );
}

export function PromptPage(props: { name: string; session: Session }): JSX.Element {
    return (
        <ProjectTab {...props} page="prompt">
            {() => <Prompt project={props.name} session={props.session} />}
        </ProjectTab>
    );
}
