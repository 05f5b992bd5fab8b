import type { JSX } from "preact";

import { restUrl } from "../api/client";
import { ExpiryField } from "../keys/expiry";
import { Copy, Notice, Radio } from "../ui/parts";

export type Access = "readwrite" | "readonly";

const ACCESS: [Access, string][] = [
    ["readwrite", "Read and write"],
    ["readonly", "Read only"],
];

/** The form fields for a token's role and lifetime. */
export function TokenFields(props: {
    access: Access;
    expiry: string;
    onAccess: (access: Access) => void;
    onExpiry: (text: string) => void;
}): JSX.Element {
    return (
        <>
            <fieldset class="choice">
                <legend>Token access</legend>
                {ACCESS.map(([value, label]) => (
                    <Radio key={value} data-focus name="access" checked={props.access === value} onChange={() => props.onAccess(value)}>
                        {label}
                    </Radio>
                ))}
            </fieldset>
            <ExpiryField label="Token expires after" text={props.expiry} onText={props.onExpiry} />
        </>
    );
}

/** Shows a new token. It cannot be shown again, because the cluster stores only its digest. */
export function NewToken({ project, token }: { project: string; token: string }): JSX.Element {
    const bearer = `${encodeURIComponent(project)}:${token}`;
    const lines = ["UPSTASH_REDIS_REST", "KV_REST_API"].flatMap((name) => [`${name}_URL="${restUrl()}"`, `${name}_TOKEN="${bearer}"`]);
    return (
        <Notice tone="warning" role="status" title="Copy the token now: it is shown only once" actions={<Copy text={token} />}>
            <p class="code wraps secret">{token}</p>
            <details>
                <summary>Settings for @upstash/redis and @vercel/kv</summary>
                {lines.map((line) => (
                    <p key={line} class="code wraps">
                        {line}
                    </p>
                ))}
                <Copy text={lines.join("\n")} />
            </details>
        </Notice>
    );
}
