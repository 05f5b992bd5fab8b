import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Cluster, ClusterEvent } from "../api/types";
import { ago, dateAndTime } from "../format";
import { Button, Section } from "../ui/parts";
import { type Group, groupBy } from "./reasons";
import { sentenceOf } from "./sentences";

const SHOWN = 8;

/** Returns the newest groups of events, and all older groups that are important. */
function summarize(events: ClusterEvent[]): Group<ClusterEvent>[] {
    const groups = groupBy(events, ({ node, event }) => `${node} ${event}`);
    return groups.filter(([{ important, level }], at) => at < SHOWN || (important ?? level === "error"));
}

export function Events({ cluster }: { cluster: Cluster }): JSX.Element {
    const [all, setAll] = useState(false);
    const shown: Group<ClusterEvent>[] = all ? cluster.events.map((event) => [event]) : summarize(cluster.events);
    return (
        <Section id="events" title="Recent events">
            {shown.length === 0 ? (
                <p class="hint">Elections, joins and refusals appear here. There have been none since the nodes started.</p>
            ) : (
                <ol class="events card">
                    {shown.map(([event, ...earlier]) => (
                        <li key={`${event.at_ms} ${event.node} ${event.event} ${event.text}`} class={event.level}>
                            <time dateTime={new Date(event.at_ms).toISOString()} title={dateAndTime(event.at_ms)}>
                                {ago(cluster.time_ms - event.at_ms)}
                            </time>
                            <span class="what">
                                {event.important === true ? <strong>{sentenceOf(event)}</strong> : sentenceOf(event)}
                                {earlier.length > 0 && <span class="hint"> (and {earlier.length} earlier)</span>}
                                {all && <span class="text code">{`${event.event} ${event.text}`}</span>}
                            </span>
                        </li>
                    ))}
                </ol>
            )}
            {(all || cluster.events.length > shown.length) && (
                <Button class="quiet" onClick={() => setAll(!all)} aria-expanded={all}>
                    {all ? "Show fewer" : `Show all ${cluster.events.length} events`}
                </Button>
            )}
        </Section>
    );
}
