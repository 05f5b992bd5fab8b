/** Small components that all pages share. */
import type { ButtonHTMLAttributes, ComponentChildren, InputHTMLAttributes, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import type { ApiError } from "../api/client";

const ICONS = {
    good: "M5 10.5l3.2 3.2L15 6.8",
    warning: "M10 5.5v5.5M10 14v.5",
    critical: "M6.5 6.5l7 7M13.5 6.5l-7 7",
    search: "M9 14.5a5.5 5.5 0 1 0 0-11 5.5 5.5 0 0 0 0 11zM13 13l4 4",
    plus: "M10 4.5v11M4.5 10h11",
    close: "M5.5 5.5l9 9M14.5 5.5l-9 9",
    back: "M11.5 5L6.5 10l5 5",
    next: "M8 5.5l4.5 4.5L8 14.5",
    folder: "M3 6.2c0-.7.5-1.2 1.2-1.2h3.3l1.6 1.8h6.7c.7 0 1.2.5 1.2 1.2v6c0 .7-.5 1.2-1.2 1.2H4.2c-.7 0-1.2-.5-1.2-1.2z",
    sun: "M10 13.2a3.2 3.2 0 1 0 0-6.4 3.2 3.2 0 0 0 0 6.4zM10 2.5v1.6M10 15.9v1.6M2.5 10h1.6M15.9 10h1.6M4.7 4.7l1.1 1.1M14.2 14.2l1.1 1.1M15.3 4.7l-1.1 1.1M5.8 14.2l-1.1 1.1",
    moon: "M16 11.8A6.6 6.6 0 0 1 8.2 4a6.6 6.6 0 1 0 7.8 7.8z",
    copy: "M7.5 7.5h8v8h-8zM4.5 12.5v-8h8",
    refresh: "M15.5 8.5A6 6 0 1 0 16 11M16 4.5v4h-4",
} as const;

export function Icon({ name }: { name: keyof typeof ICONS }): JSX.Element {
    return (
        <svg class="icon" viewBox="0 0 20 20" aria-hidden="true">
            <path d={ICONS[name]} />
        </svg>
    );
}

/** A button that does not submit its form. */
export function Button(props: ButtonHTMLAttributes): JSX.Element {
    return <button type="button" {...props} />;
}

export type Tone = "good" | "warning" | "critical" | "plain";

/** Shows a message with optional actions. */
export function Notice(props: {
    tone: Tone;
    title: ComponentChildren;
    children?: ComponentChildren;
    actions?: ComponentChildren;
    role?: "alert" | "status";
}): JSX.Element {
    const icon = props.tone === "plain" ? "warning" : props.tone;
    return (
        <div class={`notice ${props.tone}`} role={props.role}>
            <span class="badge">
                <Icon name={icon} />
            </span>
            <div class="body">
                <p class="title">{props.title}</p>
                {props.children}
            </div>
            {props.actions !== undefined && <div class="actions">{props.actions}</div>}
        </div>
    );
}

/** Shows an error, if there is one. Most server messages need no further explanation. */
export function Failure({ error, retry }: { error: ApiError | null; retry?: () => void }): JSX.Element | null {
    if (error === null) {
        return null;
    }
    const words: Record<string, [string, string]> = {
        OFFLINE: ["Cannot reach the cluster", "Check the nodes and the network. The console retries automatically."],
        NOPERM: ["Permission denied", error.message],
        NOPROJECT: ["There is no such project", "It may have been deleted."],
        NOLEADER: ["A shard has no leader", "A quorum of its nodes must be up. " + error.message],
        QUOTA: ["The project has reached its quota", error.message],
        NOSPACE: ["A disk is nearly full", error.message],
        BUSY: ["The node is busy", error.message],
        STALE: ["The node is catching up", error.message],
        UNCERTAIN: ["The change may or may not have been applied", error.message],
        CHANGED: ["Another client changed the key", error.message],
    };
    const [title, text] = words[error.code] ?? ["The request failed", error.message];
    return (
        <Notice
            tone={error.code === "NOPERM" ? "plain" : "critical"}
            title={title}
            role="alert"
            actions={
                retry && (
                    <Button onClick={retry}>
                        Try again
                    </Button>
                )
            }
        >
            <p>{text}</p>
        </Notice>
    );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
    return (
        <div class="empty">
            <p class="title">{title}</p>
            {children}
        </div>
    );
}

/** Shows placeholder lines while content is loading. */
export function Waiting({ lines = 3 }: { lines?: number }): JSX.Element {
    return (
        <div class="waiting" role="status" aria-label="Loading">
            {Array.from({ length: lines }, (_, at) => (
                <span key={at} />
            ))}
        </div>
    );
}

/** Shows usage as a fraction of a limit. */
export const NEARLY_FULL = 0.95;

/** The `evictable` part of `used` fills the bar, but causes no warning. */
export function Meter(props: { label: string; used: number; evictable?: number | undefined; limit: number; text: string }): JSX.Element {
    const part = props.limit > 0 ? Math.min(1, Math.max(0, props.used / props.limit)) : 0;
    const kept = props.limit > 0 ? (props.used - (props.evictable ?? 0)) / props.limit : 0;
    const tone = kept >= NEARLY_FULL ? "critical" : kept >= 0.85 ? "warning" : "good";
    return (
        <div class="meter">
            <span class="label">{props.label}</span>
            <span class="text">{props.text}</span>
            <span
                class={`bar ${tone}`}
                role="meter"
                aria-label={props.label}
                aria-valuemin={0}
                aria-valuemax={100}
                aria-valuenow={Math.round(part * 100)}
                aria-valuetext={props.text}
            >
                <span style={{ width: `${part * 100}%` }} />
            </span>
        </div>
    );
}

/** The header of a table whose rows have a name and several numbers. */
export function FiguresHead({ name, figures }: { name: string; figures: string[] }): JSX.Element {
    return (
        <thead>
            <tr>
                <th scope="col">{name}</th>
                {figures.map((label) => (
                    <th key={label} scope="col" class="figure">
                        {label}
                    </th>
                ))}
            </tr>
        </thead>
    );
}

export function Dialog(props: {
    title: string;
    onClose: () => void;
    children: ComponentChildren;
    wide?: boolean;
}): JSX.Element {
    const dialog = useRef<HTMLDialogElement>(null);
    const title_id = useId();
    useEffect(() => {
        const element = dialog.current;
        element?.showModal();
        return () => element?.close();
    }, []);
    return (
        <dialog
            ref={dialog}
            class={props.wide === true ? "wide" : ""}
            aria-labelledby={title_id}
            onCancel={(event) => {
                event.preventDefault();
                props.onClose();
            }}
        >
            <header>
                <h2 id={title_id}>{props.title}</h2>
                <Button class="quiet square" aria-label="Close" onClick={props.onClose}>
                    <Icon name="close" />
                </Button>
            </header>
            {props.children}
        </dialog>
    );
}

export function Field(props: {
    label: string;
    hint?: ComponentChildren;
    error?: string | null;
    children: (attributes: { id: string; "aria-describedby": string; "aria-invalid": boolean }) => JSX.Element;
}): JSX.Element {
    const id = useId();
    const has_error = props.error !== undefined && props.error !== null;
    return (
        <div class="field">
            <label for={id}>{props.label}</label>
            {props.children({ id, "aria-describedby": `${id}-hint`, "aria-invalid": has_error })}
            <p id={`${id}-hint`} class={has_error ? "hint wrong" : "hint"}>
                {has_error ? props.error : props.hint}
            </p>
        </div>
    );
}

/** A single-line text field. `input` holds additional attributes for the input element. */
export function TextField(props: {
    label: string;
    hint?: ComponentChildren;
    error?: string | null;
    text: string;
    onText: (text: string) => void;
    input?: InputHTMLAttributes;
}): JSX.Element {
    return (
        <Field label={props.label} hint={props.hint} error={props.error ?? null}>
            {(attributes) => (
                <input
                    autocomplete="off"
                    {...props.input}
                    {...attributes}
                    value={props.text}
                    onInput={(event) => props.onText(event.currentTarget.value)}
                />
            )}
        </Field>
    );
}

/** A section that is named by its heading. */
export function Section(props: { id: string; title: string; class?: string; children: ComponentChildren }): JSX.Element {
    return (
        <section class={props.class} aria-labelledby={props.id}>
            <h2 id={props.id}>{props.title}</h2>
            {props.children}
        </section>
    );
}

interface RadioProps {
    name: string;
    checked: boolean;
    disabled?: boolean;
    onChange: () => void;
    children: ComponentChildren;
}

/** A radio button. `children` is its label, and the other properties are attributes of the input element. */
export function Radio({ children, ...input }: RadioProps): JSX.Element {
    return (
        <label>
            <input type="radio" {...input} />
            <span>{children}</span>
        </label>
    );
}

export function Search(props: { label: string; placeholder: string; text: string; onText: (text: string) => void }): JSX.Element {
    return (
        <span class="search">
            <Icon name="search" />
            <input
                type="search"
                aria-label={props.label}
                placeholder={props.placeholder}
                spellcheck={false}
                value={props.text}
                onInput={(event) => props.onText(event.currentTarget.value)}
            />
        </span>
    );
}

/** A form that calls `onSubmit` instead of loading another page. */
export function Form(props: { onSubmit: () => void; children: ComponentChildren }): JSX.Element {
    return (
        <form
            class="editor"
            onSubmit={(event) => {
                event.preventDefault();
                props.onSubmit();
            }}
        >
            {props.children}
        </form>
    );
}

export function Copy({ text, label = "Copy" }: { text: string; label?: string }): JSX.Element {
    const [said, setSaid] = useState("");
    const copy = async (): Promise<void> => {
        try {
            await navigator.clipboard.writeText(text);
            setSaid("Copied");
        } catch {
            setSaid("Copy failed: copy the text manually");
        }
        setTimeout(() => setSaid(""), 2500);
    };
    return (
        <Button class="quiet" onClick={() => void copy()}>
            <Icon name="copy" /> <span aria-live="polite">{said || label}</span>
        </Button>
    );
}
