/** Names the database of a key or prefix, unless the whole list is in database 0. */
import type { JSX } from "preact";

import type { InDatabase } from "../api/types";

export function hasOtherDatabases(list: InDatabase[]): boolean {
    return list.some(({ db = 0 }) => db !== 0);
}

export function DatabaseLabel({ entry, list }: { entry: InDatabase; list: InDatabase[] }): JSX.Element | null {
    return hasOtherDatabases(list) ? (
        <>
            {" "}
            <span class="hint database-label">db {entry.db ?? 0}</span>
        </>
    ) : null;
}
