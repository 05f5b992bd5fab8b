/** The database that the page shows. */
import { createContext, type JSX } from "preact";
import { useContext } from "preact/hooks";

import { type Database, DATABASES, databaseOf } from "../route";

export const DatabaseContext = createContext<Database>({});

/** Returns the members to add to a query or a link. */
export function useDatabase(): Database {
    return useContext(DatabaseContext);
}

export function DatabaseSelect(props: { onSelect: (database: Database) => void }): JSX.Element {
    return (
        <select
            class="database"
            aria-label="Database"
            value={useDatabase().db ?? "0"}
            onChange={(event) => props.onSelect(databaseOf(event.currentTarget.value))}
        >
            {DATABASES.map((db) => (
                <option key={db} value={db}>
                    Database {db}
                </option>
            ))}
        </select>
    );
}
