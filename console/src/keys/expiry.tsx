/** Shows a countdown to a key's expiry, and lets the user change it. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { duration, parseDuration } from "../format";
import { useAction, useNow } from "../ui/hooks";
import { Button, Failure, TextField } from "../ui/parts";

/** Parses the field into milliseconds. Returns null for no expiry, and undefined for invalid text. */
export function readExpiry(text: string): number | null | undefined {
    if (text.trim() === "") {
        return null;
    }
    const ms = parseDuration(text);
    return ms === null || ms === 0 ? undefined : ms;
}

export function ExpiryField(props: { label: string; text: string; onText: (text: string) => void }): JSX.Element {
    const is_wrong = readExpiry(props.text) === undefined;
    return (
        <TextField
            {...props}
            hint="such as 30s, 5m, 1h30m or 7d; leave empty for no expiry"
            error={is_wrong ? "Enter a duration such as 30s, 5m, 1h30m or 7d" : null}
        />
    );
}

export function Expiry(props: {
    expires_at_ms: number | null;
    may_write: boolean;
    change: (ttl_ms: number | null) => Promise<void>;
}): JSX.Element {
    const now = useNow(props.expires_at_ms === null ? 60_000 : 1000);
    const [text, setText] = useState<string | null>(null);
    const { busy, error, run } = useAction();
    const left_ms = props.expires_at_ms === null ? null : props.expires_at_ms - now;
    if (text === null) {
        return (
            <>
                {left_ms === null ? "never" : left_ms > 0 ? `in ${duration(left_ms)}` : "now"}{" "}
                {props.may_write && (
                    <Button
                        class="quiet inline"
                        aria-label="Change the expiry"
                        onClick={() => setText("")}
                    >
                        change
                    </Button>
                )}
            </>
        );
    }
    const ttl_ms = readExpiry(text);
    return (
        <form
            class="inline-form"
            onSubmit={(event) => {
                event.preventDefault();
                if (ttl_ms !== undefined) {
                    run(async () => {
                        await props.change(ttl_ms);
                        setText(null);
                    });
                }
            }}
        >
            <ExpiryField label="Expires after" text={text} onText={setText} />
            <div class="buttons">
                <button type="submit" class="primary" disabled={busy || ttl_ms === undefined}>
                    Set
                </button>
                <Button onClick={() => setText(null)}>
                    Cancel
                </Button>
            </div>
            <Failure error={error} />
        </form>
    );
}
