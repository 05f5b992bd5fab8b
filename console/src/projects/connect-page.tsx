/** Shows how to connect an application to the project. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { restUrl } from "../api/client";
import type { Addresses, Session } from "../api/types";
import { link } from "../route";
import { useGet } from "../ui/hooks";
import { Copy, Failure, Radio, Waiting } from "../ui/parts";
import { EXAMPLES } from "./examples";
import { ProjectTab } from "./project-tab";

function Connect({ name, session }: { name: string; session: Session }): JSX.Element {
    const { data, error, reload } = useGet<Addresses>("addresses", {}, 10_000);
    const [example, setExample] = useState(EXAMPLES[0]);
    const first = data?.nodes[0];
    if (data === null || first === undefined) {
        return error === null ? <Waiting /> : <Failure error={error} retry={reload} />;
    }
    const has_auth = session.auth === "required";
    const code = example.code({ ...data, first, project: name, has_auth, rest_url: restUrl() });
    return (
        <section class="card" aria-label="Connect">
            <fieldset class="choice">
                <legend>Client</legend>
                {EXAMPLES.map((each) => (
                    <Radio key={each.name} name="client" checked={each === example} onChange={() => setExample(each)}>
                        {each.name}
                    </Radio>
                ))}
            </fieldset>
            <ol class="steps">
                {example.source !== undefined && <li>{example.source}</li>}
                {example.packages !== undefined && (
                    <li>
                        Run <code>npm install {example.packages}</code>.
                    </li>
                )}
                {has_auth && (
                    <li>
                        Set the environment variable <code>KV_TOKEN</code> to a read-write token of this project.{" "}
                        {session.may.tokens && <a href={link({ name: "settings", project: name })}>Create a token</a>}
                    </li>
                )}
                {data.tls && (
                    <li>
                        If the cluster has a private certificate authority, set <code>{example.ca_variable}</code> to the path of its
                        certificate.
                    </li>
                )}
                {example.packages === undefined ? (
                    <li>Paste these lines into a shell.</li>
                ) : (
                    <li>
                        Save this program, and run it with <code>node example.mjs</code>.
                    </li>
                )}
            </ol>
            <div class="shown">
                <pre>{code}</pre>
            </div>
            <div class="spread">
                <p class="hint">{example.note}</p>
                <Copy text={`${code}\n`} label="Copy the code" />
            </div>
        </section>
    );
}

export function ConnectPage(props: { name: string; session: Session }): JSX.Element {
    return (
        <ProjectTab {...props} page="connect">
            {() => <Connect {...props} />}
        </ProjectTab>
    );
}
