/** The application shell, which handles the session and navigation. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { type ApiError, onMoved, onSignedOut, onSlow, renewWhenDue, signOut, whoAmI } from "./api/client";
import type { Cluster, Session } from "./api/types";
// The bundle follows the order of these imports. It compresses better if similar code is adjacent, so the pages
// with forms come first, and those with tables and charts come last.
import { PromptPage } from "./prompt/prompt-page";
import { DatabaseContext } from "./keys/database";
import { KeysPage } from "./keys/keys-page";
import { ConnectPage } from "./projects/connect-page";
import { ProjectsPage } from "./projects/projects-page";
import { QueuesPage } from "./projects/queues-page";
import { SettingsPage } from "./projects/settings-page";
import { UsagePage } from "./projects/usage-page";
import { LoadPage } from "./load/load-page";
import { ClusterPage } from "./cluster/cluster-page";
import { toneOf, useCluster, useTabIcon } from "./cluster/watch";
import { databaseOf, link, type Page, usePage } from "./route";
import { SignIn } from "./sign-in";
import { chooseTheme, currentTheme } from "./theme";
import { AGAIN_MS, asApiError, type Loaded } from "./ui/hooks";
import { countKept, countSealed, dropKept, sealKept } from "./ui/kept";
import { Button, Failure, Icon, type Tone, Waiting } from "./ui/parts";

const RENEW_CHECK_MS = 30_000;

function ThemeButton(): JSX.Element {
    const [theme, setTheme] = useState(currentTheme());
    const other = theme === "dark" ? "light" : "dark";
    return (
        <Button
            class="quiet square"
            aria-label={`Use ${other} colours`}
            title={`Use ${other} colours`}
            onClick={() => {
                chooseTheme(other);
                setTheme(other);
            }}
        >
            <Icon name={theme === "dark" ? "sun" : "moon"} />
        </Button>
    );
}

function roleOf(session: Session): string {
    switch (session.role) {
        case "open":
            return "no authentication";
        case "reader":
        case "writer":
            return `${session.project ?? ""}, ${session.role}`;
        default:
            return session.role;
    }
}

function Header(props: { session: Session; page: Page; tone: Tone; leave: () => void }): JSX.Element {
    const { session, page, tone, leave } = props;
    const is_signed_in = session.role !== "open" && session.role !== "none";
    return (
        <header class="top">
            <a class="brand" href="#/">
                <img src="./icon.svg" alt="" width="26" height="26" />
                <span>{session.cluster || "invoke-kv"}</span>
            </a>
            {session.role !== "none" && (
                <nav aria-label="Pages">
                    {session.may.cluster && (
                        <a href={link({ name: "cluster" })} aria-current={page.name === "cluster" ? "page" : undefined}>
                            Cluster
                            {(tone === "warning" || tone === "critical") && (
                                <span class={`state ${tone}`} role="img" aria-label="needs attention" />
                            )}
                        </a>
                    )}
                    {(session.may.projects || session.project !== null) && (
                        <a href={link({ name: "projects" })} aria-current={page.name !== "cluster" ? "page" : undefined}>
                            {session.may.projects ? "Projects" : "Project"}
                        </a>
                    )}
                </nav>
            )}
            <div class="who">
                {session.role !== "none" && <span class="role">{roleOf(session)}</span>}
                <ThemeButton />
                {is_signed_in && (
                    <Button class="quiet" onClick={leave}>
                        Sign out
                    </Button>
                )}
            </div>
        </header>
    );
}

/** Shows a notice while a node is not responding, and once after a failover. */
function Answering(): JSX.Element {
    const [n_slow, setSlow] = useState(0);
    const [has_moved, setMoved] = useState(false);
    useEffect(() => onSlow(setSlow), []);
    useEffect(() => onMoved(() => setMoved(true)), []);
    useEffect(() => {
        if (!has_moved) {
            return undefined;
        }
        const timer = setTimeout(() => setMoved(false), 6000);
        return () => clearTimeout(timer);
    }, [has_moved]);
    return (
        <div class="toast" role="status">
            {has_moved ? (
                <p>The node serving this page became unreachable. The console has switched to another node.</p>
            ) : (
                n_slow > 0 && <p>The node is slow to respond. Reads will be retried on another node.</p>
            )}
        </div>
    );
}

function Pages(props: { session: Session; page: Page; cluster: Loaded<Cluster | null> }): JSX.Element {
    const { session, page } = props;
    if (page.name === "keys" || page.name === "queues" || page.name === "prompt") {
        return (
            <DatabaseContext.Provider key={`${page.db ?? "0"} ${page.project}`} value={databaseOf(page.db)}>
                {page.name === "keys" && <KeysPage name={page.project} shown={page.show} session={session} />}
                {page.name === "queues" && <QueuesPage name={page.project} session={session} />}
                {page.name === "prompt" && <PromptPage name={page.project} session={session} />}
            </DatabaseContext.Provider>
        );
    }
    if (page.name === "load") {
        return <LoadPage key={page.project} name={page.project} session={session} />;
    }
    if (page.name === "usage") {
        return <UsagePage key={page.project} name={page.project} session={session} />;
    }
    if (page.name === "connect") {
        return <ConnectPage key={page.project} name={page.project} session={session} />;
    }
    if (page.name === "settings") {
        return <SettingsPage key={page.project} name={page.project} session={session} />;
    }
    if (page.name === "projects" && session.may.projects) {
        return <ProjectsPage session={session} />;
    }
    // A project token gives access only to the pages of its project.
    if (session.project !== null) {
        return <KeysPage name={session.project} shown={undefined} session={session} />;
    }
    return <ClusterPage loaded={props.cluster} may_list={session.may.projects} />;
}

/** The layout that all pages share, including the sign-in page. */
function Frame(props: { session: Session; leave: () => void; signIn: JSX.Element }): JSX.Element {
    const { session } = props;
    const page = usePage();
    const main = useRef<HTMLElement>(null);
    const cluster = useCluster(session.may.cluster, page.name === "cluster");
    const tone = toneOf(cluster);
    useTabIcon(tone);
    return (
        <>
            <a
                class="skip"
                href="#main"
                onClick={(event) => {
                    event.preventDefault();
                    main.current?.focus();
                }}
            >
                Skip to the content
            </a>
            <Header session={session} page={page} tone={tone} leave={props.leave} />
            <main ref={main} id="main" tabIndex={-1}>
                {session.role === "none" ? (
                    props.signIn
                ) : (
                    <Pages session={session} page={page} cluster={cluster} />
                )}
            </main>
            <Answering />
        </>
    );
}

export function App(): JSX.Element {
    const [session, setSession] = useState<Session | null>(null);
    const [error, setError] = useState<ApiError | null>(null);
    const [has_sealed, setSealed] = useState(false);
    const [over_at_ms, setOver] = useState<number | null>(null);

    const look = async (): Promise<void> => {
        try {
            setSession(await whoAmI());
            setError(null);
        } catch (caught) {
            setError(asApiError(caught));
        }
    };
    useEffect(() => {
        void look();
        const renewing = setInterval(() => {
            if (!document.hidden) {
                renewWhenDue().catch(() => undefined);
            }
        }, RENEW_CHECK_MS);
        const unlisten = onSignedOut(() => {
            setOver(Date.now());
            void look();
        });
        return () => {
            clearInterval(renewing);
            unlisten();
        };
    }, []);
    useEffect(() => {
        if (session?.role === "none") {
            void sealKept().then(() => setSealed(countSealed() > 0));
        }
    }, [session]);
    useEffect(() => {
        if (error === null) {
            return undefined;
        }
        const timer = setTimeout(() => void look(), AGAIN_MS);
        return () => clearTimeout(timer);
    }, [error]);

    if (session === null) {
        return <main class="narrow">{error !== null ? <Failure error={error} /> : <Waiting />}</main>;
    }
    const leave = async (): Promise<void> => {
        if (countKept() > 0 && !confirm("Your unsaved changes will be lost. Sign out?")) {
            return;
        }
        dropKept();
        setOver(null);
        await signOut();
        await look();
    };
    const signIn = <SignIn over_at_ms={over_at_ms} has_sealed={has_sealed} onSignedIn={setSession} />;
    return <Frame session={session} leave={() => void leave()} signIn={signIn} />;
}
