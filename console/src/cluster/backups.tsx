/** Shows the state of the cluster's backups and archive. */
import type { JSX } from "preact";

import type { Backups, Cluster } from "../api/types";
import { ago, duration } from "../format";
import { Section } from "../ui/parts";
import { BackupCatalogView } from "./backup-catalog";

/** The age at which the server also reports a backup as overdue. */
const LATE_MS = 36 * 3_600_000;
const ARCHIVE_LATE_MS = 5 * 60_000;

function Fact(props: { name: string; text: string; hint?: string; is_bad?: boolean }): JSX.Element {
    return (
        <div class={props.is_bad === true ? "soon" : ""}>
            <dt>{props.name}</dt>
            <dd>
                {props.text} {props.hint !== undefined && <span class="hint">{props.hint}</span>}
            </dd>
        </div>
    );
}

/** Shows the newest backup. A backup counts as usable only after a test restore has verified it. */
function Newest({ backups, now_ms }: { backups: Backups; now_ms: number }): JSX.Element {
    const { newest_ms, proved_ms } = backups;
    const at_ms = newest_ms ?? proved_ms;
    if (at_ms === null) {
        return <Fact name="Last backup" text="none yet" is_bad />;
    }
    const is_proved = proved_ms !== null && proved_ms >= at_ms;
    const before = proved_ms === null ? "no verified backup exists" : `last verified: ${ago(now_ms - proved_ms)}`;
    return (
        <Fact
            name="Last backup"
            text={ago(now_ms - at_ms)}
            hint={is_proved ? "verified" : `not verified; ${before}`}
            is_bad={proved_ms === null || now_ms - proved_ms > LATE_MS}
        />
    );
}

export function BackupsView({ cluster }: { cluster: Cluster }): JSX.Element | null {
    const { backups, time_ms } = cluster;
    if (backups === undefined) {
        return null; // Nodes of early releases do not report this.
    }
    const { archive_behind_ms: behind_ms, next_ms } = backups;
    return (
        <Section id="backups" title="Backups">
            {backups.wanted ? (
                <dl class="card backups">
                    <Newest backups={backups} now_ms={time_ms} />
                    <Fact
                        name="Archive"
                        text={behind_ms === null ? "none" : `${duration(behind_ms)} behind`}
                        is_bad={behind_ms !== null && behind_ms > ARCHIVE_LATE_MS}
                    />
                    <Fact
                        name="Next backup"
                        text={next_ms === null ? "unknown" : next_ms > time_ms ? `in ${duration(next_ms - time_ms)}` : "now"}
                    />
                </dl>
            ) : (
                <p class="hint">No backups are scheduled.</p>
            )}
            {backups.wanted && <BackupCatalogView now_ms={time_ms} />}
        </Section>
    );
}
