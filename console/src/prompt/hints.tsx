/** Syntax hints from the node's command table. */
import type { JSX } from "preact";

import { get } from "../api/client";
import type { Command } from "../api/types";
import { useLoaded } from "../ui/hooks";

const SUGGESTIONS = 12;

async function load(signal: AbortSignal): Promise<Command[]> {
    const { commands } = await get<{ commands: Command[] }>("commands", {}, { signal });
    return commands.map((command) => ({ ...command, name: command.name.replace("|", " ").toUpperCase() }));
}

export function Hints({ id, line }: { id: string; line: string }): JSX.Element {
    const commands = useLoaded("commands", load).data ?? [];
    const typed = line.trimStart().replace(/\s+/g, " ").toUpperCase();
    // Subcommands follow their container, so the last match is the most specific.
    const match = commands.findLast(({ name }) => `${typed} `.startsWith(`${name} `));
    const names = commands
        .filter((command) => command !== match && !command.needs_connection && command.name.startsWith(typed))
        .map(({ name }) => name);
    return (
        <div id={id} class="syntax wraps" aria-live="polite">
            {match !== undefined && (
                <>
                    <p class="code">
                        <strong>{match.name}</strong> {match.syntax}
                    </p>
                    <p class="hint">
                        {match.summary}.{match.needs_connection && " This command needs a Redis connection, so it is not available here."}
                    </p>
                </>
            )}
            <p class="hint">
                {typed === ""
                    ? "The up and down arrow keys recall earlier commands."
                    : names.slice(0, SUGGESTIONS).join(", ") + (names.length > SUGGESTIONS ? ", …" : "")}
            </p>
        </div>
    );
}
