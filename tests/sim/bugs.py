#!/usr/bin/env python3
"""Deliberate bugs, each of which a test has to find: the check of its checks.

    bugs.py sources                 one a line: a name, its test, and the files that the bug is in
    bugs.py check ROOT              whether all of them still apply
    bugs.py apply NAME ROOT FILE OUT   writes one of these files with the bug in it to OUT
    bugs.py table ROOT BUILD [NAME ...]   builds and runs them, all or some, and prints a table;
                                    `unit/` stands for those that unit tests find.
                                    SEEDS in the environment: how many seeds the simulator tries
                                    for each mutant that has no test of its own (30)

A bug replaces a piece of text that must occur exactly once: when the code moves on, the build of
the bug fails and the table below has to follow.
"""

from __future__ import annotations

import functools
import os
import re
import resource
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

# A limit on time would make the verdict depend on the speed of the machine.
SEEDS = int(os.environ.get("SEEDS", "30"))
# The simulator and the integration test runner enforce their own limits.
UNIT_TIMEOUT_S = 1800
# Only one seed in fifteen has both moves and splits, which is too few for this search.
SWARM_OPTIONS = {"move-truncates-shared-file": ["--placed", "--splits"]}
SWARM_OPTIONS["rounds-restart"] = ["--resets"]
SWARM_OPTIONS["unfit-leader-stays"] = ["--liveness"]
UNDETECTED = ("replaced-by-id", "replaced-for-ever", "log-from-cache")

# name: (what it is, perhaps the test that finds it instead of the simulator, file, text, what comes
# in its place, and perhaps more such pairs, or another file and its pairs)
BUGS: dict[str, tuple[str, ...]] = {
    "ack-before-fsync": (
        "entries are acknowledged without having been synced", "raft/log/log_writer.c",
        "    result = fs_status(fs_sync_data(tail->file));\n",
        "    result = 0;\n"),
    "collection-skips-values": (
        "blob collection does not account for the values of its input",
        "unit/page_sweeps", "node/lsm/compaction/blob_copy.c",
        "        code = account_for_values(&file, &source->values, copy->n_seen, error);\n",
        "        (void)account_for_values(&file, &source->values, copy->n_seen, error);\n"),
    "compaction-leaves-file": (
        "a compaction ends before the last rows of a file, which then stays on the disk",
        "unit/rows_room", "node/lsm/iterator/merging_iterator.c",
        "run_part_is_whole(&source->version->parts[source->part]);", "source->has_row;"),
    "idle-tree-copies-rows": (
        "after a restart, an idle shard copies rows although no compaction is due",
        "unit/rows_room", "node/lsm/compaction/compaction.c",
        "bool rewrites_oldest = is_oldest_run_dense(version, is_idle);",
        "bool rewrites_oldest = is_oldest_run_dense(version, is_idle) ||\n"
        "    (is_idle && !run_part_is_whole(&version->parts[version->n_parts - 1]));"),
    "copies-wait-in-all-shards": (
        "every shard may copy large values and then wait for the memory permit",
        "unit/parked_jobs", "node/worker/value_slots.c",
        "return slots->n_parked >= (int)slots->count;", "return slots->n_parked < 0;"),
    "endless-turn": (
        "a long transaction keeps its value slot while other shards wait",
        "unit/value_turns", "node/machine/keyspace/loaded_values.c",
        "enum { TURN_PER_RELOAD = 4 };", "enum { TURN_PER_RELOAD = 4000 };"),
    "copy-freed-in-use": (
        "a transaction ends its turn with a value slot while a command uses the copy",
        "unit/value_turns", "node/machine/keyspace/strings.c",
        "        keyspace_take_value_slot(keyspace, copy->size);\n", ""),
    "copying-leaders-starve-followers": (
        "a leader that takes the memory permit before it copies a value overtakes parked followers",
        "unit/parked_jobs", "node/worker/memory_permit.c",
        "permit->waits_in_order[shard] = true;", "permit->waits_in_order[shard] = false;"),
    "corruption-as-no-memory": (
        "a corrupt page that makes SQLite run out of memory stops the node",
        "unit/page_sweeps", "node/lsm/file/database.c",
        "SQLITE_NOMEM && failed_allocations == 0", "SQLITE_NOMEM && failed_allocations == 1"),
    "no-memory-as-corruption": (
        "an integrity check that runs out of memory reports an intact file as corrupt",
        "unit/failed_allocations", "node/lsm/file/database.c",
        "failed_allocations != failed_before", "failed_allocations < failed_before"),
    "after-is-ignored": (
        "an ordered command runs before its predecessors", "node/machine/exec/once.c",
        "if (sequence >= session->low && once_find_result(session, sequence) == NULL) {",
        "if (sequence > INT64_MAX && once_find_result(session, sequence) == NULL) {"),
    "after-below-its-level": (
        "an ordered command is logged before its feature level",
        "node/commands/connection/once.c",
        "    return call_check_level(call, MACHINE_LEVEL_8);\n", "    return true;\n"),
    "repeated-read-unchecked": (
        "a repeated ordered read returns a later value", "node/machine/exec/once.c",
        "        !slice_equal(buffer_slice(&first), buffer_slice(&again))) {",
        "        again.size == 0) {"),
    "orphaned-page": (
        "a page that a tree no longer uses stays stored", "node/machine/keyspace/companion.c",
        "static void remove_page(void *data, uint64_t number) {\n",
        "static void remove_page(void *data, uint64_t number) {\n    if (number > 20) return;\n"),
    "element-write-drops-ttl": (
        "changing an element removes the collection's TTL", "node/machine/keyspace/collection.c",
        "collection->replaces ? 0 : staged->current.expires_at_ms;", "0;"),
    "entry-delivered-twice": (
        "a consumer group forgets its last delivery", "node/machine/types/stream/xread.c",
        "    consumer_group_save(group);\n", ""),
    "read-any-term": (
        "read index: answers of another term confirm a leader", "raft/core/group_receive.c",
        "    if (libraft_state(&group->raft) != RAFT_LEADER ||\n"
        "        wire->term != raft_current_term(&group->raft)) {\n"
        "        return;\n    }\n    unsigned n = group_voters(group, voters);\n",
        "    if (libraft_state(&group->raft) != RAFT_LEADER) {\n"
        "        return;\n    }\n    unsigned n = group_voters(group, voters);\n",
        "    if (wire->term != raft_current_term(&group->raft) ||"
        " !group_may_confirm_term(group)) {\n"
        "        return;\n    }\n    port->clock(",
        "    port->clock("),
    "script-on-stale-keys": (
        "what a script did takes effect although a key that it saw has changed",
        "node/machine/exec/transaction.c",
        "if (version != next_number(op)) {",
        "if (version != next_number(op) && op->command->kind != COMMAND_SCRIPT) {"),
    "batch-mixes-databases": (
        "scripts of different databases share a batch",
        "scenario/two_databases_stay_apart", "node/scripts/execution.c",
        "!slice_equal(run->command.project, first->command.project)", "first == NULL"),
    "failed-login-keeps-project": (
        "commands run in the previous project after a login has timed out",
        "scenario/leaves_no_project_selected", "node/sessions/context.c",
        "    session_access_deselect(&session->access);\n", ""),
    "slow-login-needs-token": (
        "the slow log asks for the token of a connection that has none",
        "scenario/times_out_behind_a_busy_shard", "node/sessions/observe/recording.c",
        " && session_access_has_project(&request->session->access)", ""),
    "wrong-guess-counts": (
        "a script that has guessed a row wrongly is not discarded",
        "scenario/not_return_a_wrong_guess", "node/sandbox/engine/working_set.c",
        "        discard_from(set, row->guess->script);\n", ""),
    "deleted-row-returns": (
        "a script sees a deleted row that its process has kept from an earlier batch",
        "integration/keys_that_its_jobs_refer_to", "node/sandbox/engine/working_set.c",
        "        mirror_put(set->mirror, name, &(struct script_row){0});\n", ""),
    "stale-list-index": (
        "a script keeps using the index of a list that it has changed",
        "integration/repeated_searches_have_the_results", "node/sandbox/engine/working_set.c",
        "    row->is_indexed = false;\n", ""),
    "limit-keeps-writes": (
        "a script that fails at a limit keeps its earlier writes",
        "integration/a_limit_fails_a_transaction", "node/sandbox/engine/runner.c",
        "        effects_discard_writes(&runner->effects, &runner->set);\n", ""),
    "long-script-times-out": (
        "the leader does not renew the timeout of a running script",
        "scenario/outlasts_the_request_timeout", "node/scripts/scripts.c",
        "            renew_runs(router, &queue->batch, previous_ms);\n", ""),
    "separator-too-short": (
        "the separator of two leaves does not sort after the left one",
        "unit/tree", "node/tree/edit.c", "size < high.size ? size + 1 : size", "size"),
    "merged-page-stays": (
        "a page that was merged into its sibling stays stored",
        "unit/tree", "node/tree/edit.c", "    tree_remove_node(tree, left);\n", ""),
    "unowned-allocation": (
        "a session allocates memory that the ledger does not count",
        "integration/ledger_explains_the_heap", "node/connections/session_lifetime.c",
        "mem_zalloc(1, sizeof *session);", "mem_zalloc(1, sizeof *session + 1024);"),
    "usage-added-twice": (
        "a repeated usage report is added again",
        "integration/a_shutdown_and_a_duplicate", "node/machine/exec/usage.c",
        ".sequence >= sender.sequence", ".sequence > sender.sequence"),
    "meter-keeps-day": (
        "a meter attributes its counts to the day on which it reports them",
        "integration/a_shutdown_and_a_duplicate", "node/sessions/observe/meters.c",
        "            make_usage_report(meters, meter);\n        }\n        meters->day = day;",
        "        }\n        meters->day = day;"),
    "last-due-time": (
        "a project is skipped until its last queue is due instead of its earliest",
        "scenario/earliest_job_of_many_queues", "node/machine/exec/due_queues.c",
        "due_ms < earliest_ms ? due_ms : earliest_ms", "due_ms"),
    "sent-pop-returns": (
        "an element that may have been delivered returns without the setting redeliver",
        "node/machine/exec/receipts.c",
        ": delivery != DELIVERY_CONFIRMED;", ": true;"),
    "return-during-hold": (
        "an expired receipt changes a key that a script has read without a version check",
        "scenario/ends_the_hold", "node/router/schedule/script_lock.c",
        "route->shard->before_purge = before_purge;", "(void)before_purge;"),
    "script-after-fence": (
        "a leader proposes what a script did although its origin sends it again",
        "scenario/before_a_fence", "node/router/router_scripts.c",
        "    bool wanted = script->ticket >= route->scripts.valid_from;\n",
        "    bool wanted = true;\n",
        "        wanted = wanted && (route->scripts.fenced[i].node != script->request_id.node ||\n"
        "                            script->ticket >= route->scripts.fenced[i].valid_from);\n",
        "        wanted = wanted || script->ticket > 0;\n"),
    "apply-twice": (
        "the last entry is applied again after a restart", "node/machine/persist/load.c",
        "        .applied_index = tables_u64(tables, get, META_APPLIED_INDEX),\n",
        "        .applied_index = tables_u64(tables, get, META_APPLIED_INDEX) -\n"
        "                         (tables_u64(tables, get, META_APPLIED_INDEX) > 2 "
        "? 1 : 0),\n"),
    "local-clock-expiry": (
        "a replica expires keys by its own clock", "node/machine/exec/apply.c",
        "    advance_clock(&context, entry->payload, batch.time_ms);\n",
        "    struct timespec now;\n    clock_gettime(CLOCK_REALTIME, &now);\n"
        "    batch.time_ms = (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;\n"
        "    advance_clock(&context, entry->payload, batch.time_ms);\n"),
    "late-expiry": (
        "a linearizable read returns a key until an entry has advanced the clock",
        "scenario/expiry_is_exact_for_every_kind", "node/router/router_deferred.c",
        "overdue_ms != 0 && read->overdue_ms <= op->routing.read.first_run_ms;",
        "overdue_ms == UINT64_MAX;"),
    "vote-twice": (
        "a vote is not on disk: after a crash the node votes again in that term",
        "raft/core/group.c",
        "    log_set_vote(group->options.log, group->options.number, term, voted_for,"
        " &write->request);\n",
        "    (void)voted_for;\n"
        "    log_set_vote(group->options.log, group->options.number, term, 0, &write->request);\n"),
    "vote-before-disk": (
        "messages do not wait until term and vote are on disk", "raft/core/group.c",
        "        if (group->votes_pending == 0) {\n"
        "            group_send_message(group, &update->messages.batch[i]);\n"
        "            continue;\n        }\n",
        "        if (group->votes_pending < 1000000) {\n"
        "            group_send_message(group, &update->messages.batch[i]);\n"
        "            continue;\n        }\n"),
    "torn-tail": (
        "recovery believes records whose payload is not intact",
        "scenario/torn_payload", "raft/log/log_format.c",
        "        if (!log_record_decode(segment, offset, seed, &record) ||"
        " record.sequence != sequence ||\n"
        "            !log_record_intact(segment, offset, &record)) {\n",
        "        if (!log_record_decode(segment, offset, seed, &record) ||"
        " record.sequence != sequence) {\n"),
    "removed-node-counts": (
        "nodes that were removed, or have no vote yet, confirm reads like voters",
        "raft/core/group.c",
        "for (unsigned i = 0; i < n; i++) {\n"
        "        if (voters[i] != group->options.self &&\n"
        "            (group->has_probed_all_voters ||\n"
        "             read_index_is_probed_first(&group->reads, voters[i], voters, n,\n"
        "                                        group->options.self))) {\n"
        "            group_send_wire(group, voters[i], &wire);\n"
        "        }\n"
        "    }",
        "    for (unsigned i = 0; i < group->n_peers; i++) {\n"
        "        group_send_wire(group, group->peers[i].id, &wire);\n    }\n",
        "raft/core/read_index.c",
        "    unsigned answered = 0;\n    for (unsigned i = 0; i < n_voters; i++) {\n"
        "        if (voters[i] == self || acked_round(reads, voters[i]) >= round) {\n",
        "    unsigned answered = 1;\n    for (unsigned i = 0; i < reads->n_acks; i++) {\n"
        "        (void)voters;\n        (void)self;\n"
        "        if (acked_round(reads, reads->acks[i].node) >= round) {\n"),
    "members-too-early": (
        "a leader changes the members before anything of its term is committed",
        "scenario/commits_before_it", "raft/core/group.c",
        "           !group_is_transferring(group) && !group_has_pending_config(group) &&\n"
        "           term_of_commit(group) == raft_current_term(&group->raft);\n",
        "           !group_is_transferring(group) && !group_has_pending_config(group);\n"),
    "replaced-by-id": (
        "answers count by the node's id, whichever data directory the members' log names",
        "node/cluster/state/registry.c",
        "    return is_from_leader(message->type) || registry_recognizes(registry, "
        "message->group, from);\n",
        "    (void)registry;\n    (void)from;\n    (void)message;\n    return true;\n"),
    "replaced-for-ever": (
        "who missed that a node was replaced goes on refusing it",
        "node/cluster/join/admission.c",
        "    if (identity->named) {\n", "    if (false && identity->named) {\n"),
    "members-behind-snapshot": (
        "the entry behind an installed snapshot is not looked at for a configuration",
        "raft/core/group.c",
        "    group->commit_seen = group->install.index;\n",
        "    group->commit_seen = group->install.index + 1;\n"),
    "leader-without-vote": (
        "a leader takes itself out, and goes on confirming its reads",
        "scenario/change", "node/cluster/membership/steps.c",
        "    return leaving->id == goal->self ? MEMBERSHIP_TRANSFER_LEADER : MEMBERSHIP_REMOV"
        "E;\n",
        "    return MEMBERSHIP_REMOVE;\n",
        "raft/core/group.c",
        "    if (!may_change(group) || !group_self_votes(group, payload_slice(config), false)) {\n",
        "    if (!may_change(group) || !group_config_is_valid(payload_slice(config))) {\n",
        "raft/core/read_index.c",
        "    unsigned answered = 0;\n    for (unsigned i = 0; i < n_voters; i++) {\n"
        "        if (voters[i] == self || acked_round(reads, voters[i]) >= round) {\n",
        "    unsigned answered = 1;\n    for (unsigned i = 0; i < n_voters; i++) {\n"
        "        if (voters[i] != self && acked_round(reads, voters[i]) >= round) {\n"),
    "quorum-of-one-less": (
        "a read is confirmed by half of the voters",
        "scenario/answers_no_read", "raft/core/read_index.c",
        "quorum_is_reached(answered, n_voters)",
        "quorum_is_reached(answered + 1, n_voters)"),
    "reads-unconfirmed": (
        "a leader answers reads without asking whether it still leads",
        "scenario/answers_no_read", "raft/core/read_index.c",
        "quorum_is_reached(answered, n_voters)",
        "answered > 0 || n_voters == 0"),
    "gateway-without-vote-confirms": (
        "a forwarded read counts as a confirmation although its gateway is no voter",
        "scenario/a_gateway_without_a_vote", "raft/core/group.c",
        "!group->options.reads_only && group->votes_pending == 0", "group->votes_pending == 0",
        "n_confirming = 0;", "n_confirming = node != 0;", " || voters[i] == node;", ";"),
    "gateway-confirmation-reused": (
        "the confirmation in a forwarded read also counts for other reads at the leader",
        "scenario/confirms_only_itself", "raft/core/group.c",
        "    group->due.reads = true;\n    group_mark_dirty(group);\n",
        "    group->due.reads = true;\n    group->reads.confirmed = group->reads.started;\n"
        "    group_mark_dirty(group);\n"),
    "wiped-node-votes": (
        "a node that lost its disk is let in under its old identity",
        "node/cluster/join/admission.c",
        "    if (!met || may_forget_directory(admission, node, known)) {\n",
        "    if (!met || known != 0 || may_forget_directory(admission, node, known)) {\n"),
    "fenced-leader-serves": (
        "a restarted leader serves before its peers could tell it that it is fenced",
        "scenario/old_majority_behind_a_slow_link", "node/cluster/state/fences.c",
        "    ANSWER_TIMEOUTS = 4,",
        "    ANSWER_TIMEOUTS = 0,"),
    "early-fences-dropped": (
        "an empty node ignores the fences that arrive before it knows its cluster ID",
        "scenario/while_the_wiped_nodes_run", "node/cluster/state/fences.c",
        "(own == 0 || own == cluster_id)", "own == cluster_id"),
    "recovery-skips-verification": (
        "a recovery trusts a replica that it has not verified",
        "scenario/avoids_a_damaged_candidate", "node/cluster/recovery/verifier.c",
        "shard->replica.applied == 0 ||", "shard->replica.applied > 0 ||"),
    "recovery-misses-split": (
        "a recovery is planned without the splits that only unapplied entries list",
        "scenario/quorum_loss_finds", "node/cluster/recovery/log_scanner.c",
        "        splitter_learn(scanner->splitter, &listed);\n", ""),
    "only-newest-child-opens": (
        "a parent that passes several splits at once opens only the newest child",
        "scenario/behind_a_later_split", "node/cluster/split/splitter.c",
        "child)->parent == shard) {",
        "child)->parent == shard && child == slot_map_newest(&learned)) {"),
    "recovery-empties-new-child": (
        "a plan offers to empty a child that its parent is about to create",
        "scenario/will_create_its_child", "node/cluster/recovery/controller.c",
        "awaits_parent(census, number) ||", "(awaits_parent(census, number) && false) ||"),
    "recovery-drops-older-parent": (
        "a plan offers to empty a child whose projects an older replica of its parent has",
        "scenario/older_replica_of_its_ancestor", "node/cluster/recovery/controller.c",
        "is_intact(own) && own->replica.applied < split->index", "own->replica.applied == 0"),
    "recovery-forgets-level": (
        "a survivor that has restarted ignores the feature level in its log",
        "scenario/finds_the_level_in_the_log", "node/cluster/recovery/log_scanner.c",
        "    return scanner->level;", "    return scanner->level * 0;"),
    "recovery-replays-corrupt-record": (
        "a plan replays a log on top of a copy from before a corrupt record",
        "scenario/replays_no_corrupt_record", "node/cluster/recovery/log_scanner.c",
        "scanner->scans_all[shard] ? 0 : applied_index", "false ? 0 : applied_index"),
    "recovery-revives-split": (
        "a node learns a split from a backup, although an earlier recovery has abandoned it",
        "scenario/earlier_one_has_abandoned", "node/cluster/recovery/split_verdict.c",
        "if (applied >= split->index) {", "if (false) {"),
    "recovery-mixes-histories": (
        "a shard continues from a backup whose splits contradict those of the cluster",
        "scenario/an_abandoned_history", "node/cluster/recovery/verifier.c",
        "= verifier->staged_state.applied_index;", "= 0;"),
    "split-ignores-new-learner": (
        "a split starts before a new learner can create the child",
        "scenario/child_on_a_new_learner", "node/cluster/split/controller.c",
        "if (member->directory == 0) {", "if (member->directory == 0 && member->is_voter) {"),
    "replaced-learner-stays": (
        "a follower ends the replacement of a learner whose old data directory is still a member",
        "scenario/replaced_through_a_follower", "node/cluster/state/changes.c",
        "member_marks(group, request->node).directory == 0 &&",
        ""),
    "early-replacement-unrecognized": (
        "a node keeps the old directory of a replacement that connected before its removal",
        "scenario/connected_early", "node/cluster/join/admission.c",
        "else if (needs_new_handshake(admission, peer)) {",
        "else if (needs_new_handshake(admission, peer) && known == UINT64_MAX) {"),
    "stale-clock-sample": (
        "a new leader opens its clock with the time at which the voters answered",
        "unit/cluster_time", "node/replica/cluster_time.c",
        "? shown_ms + age_ms :", "? shown_ms :"),
    "own-clock-sampled-once": (
        "a new leader misses a correction of its wall clock while it opens its clock",
        "scenario/a_slow_opening", "node/replica/shard_lead.c",
        "    record_sample(shard, shard->options.self, &own);\n",
        "    if (shard->clock.n_samples == 0) {\n"
        "        record_sample(shard, shard->options.self, &own);\n    }\n"),
    "lost-clock": (
        "the shard's clock is lost with a restart and in snapshots",
        "scenario/all_were_down", "node/machine/persist/load.c",
        "        .clock_ms = tables_u64(tables, get, META_CLOCK),\n", ""),
    "commit-without-sync": (
        "the log is cut behind a flush that is not on disk",
        "scenario/a_machine_keeps", "node/lsm/open.c",
        '"UPDATE row_numbers SET id = id"',
        '"UPDATE row_numbers SET id = id; PRAGMA synchronous = OFF"'),
    "cut-before-commit": (
        "the log is cut behind what is applied and not committed",
        "scenario/the_log_waits", "node/replica/shard_log.c",
        "    const struct machine_state *durable = &shard->durable;\n",
        "    const struct machine_state *durable = &shard->state;\n"),
    "listed-before-sync": (
        "a flush lists files that are not on disk yet",
        "scenario/rows_survive", "node/lsm/file/page_writer.c",
        "        files_sync_data(writer->fd, writer->path);\n", ""),
    "marks-dropped-early": (
        "a merge drops the mark of a deleted row that an older run still has",
        "scenario/rows_survive", "node/lsm/compaction/compaction.c",
        "    return row->row.exists || !step->writer.is_oldest\n",
        "    return row->row.exists\n"),
    "changed-meanwhile": (
        "rows that change while a flush writes them count as written",
        "scenario/rows_survive", "node/lsm/memtable/memtable.c",
        "    if (kept->is_replaced) {\n        drop_row(memtable, kept);\n"
        "    } else if (!is_written) {\n",
        "    if (kept->is_replaced) {\n"
        "        struct memtable_row *newer = memtable_find(memtable, memtable_row_internal_k"
        "ey(kept));\n"
        "        if (is_written && newer != NULL && newer->is_changed) {\n"
        "            remove_from_row_lists(memtable, newer);\n"
        "            mark_clean(memtable, newer);\n"
        "        }\n"
        "        drop_row(memtable, kept);\n"
        "    } else if (!is_written) {\n"),
    "failed-commit-forgotten": (
        "rows that a flush had no room for are not in the next one",
        "scenario/a_full_disk", "node/lsm/flush/flush.c",
        "    while (memtable_unfreeze_some(&lsm->memtable, false)) {\n",
        "    while (memtable_unfreeze_some(&lsm->memtable, true)) {\n"),
    "failed-tables-forgotten": (
        "sessions and projects of a flush that failed are not in the next one",
        "scenario/sessions_survive", "node/machine/persist/tables.c",
        "    *queue = tables->frozen;\n    tables->frozen = (struct buffer){0};\n",
        "    buffer_free(&tables->frozen);\n"),
    "index-of-later-rows": (
        "a flush has the applied index of a later state than its rows",
        "scenario/a_machine_keeps", "node/machine/persist/flush.c",
        "    code = code == ERROR_NONE ?"
        " lsm_manifest_write(machine->keyspace.lsm, error) : code;\n",
        "    char later[64];\n"
        "    (void)sqlite3_snprintf(sizeof later, later, \"UPDATE meta SET"
        " applied_index = %lld\",\n"
        "                           (long long)machine->catalog.state.applied_index);\n"
        "    code = code == ERROR_NONE ?"
        " database_execute(&machine->tables.database, later, error)\n"
        "                              : code;\n"
        "    code = code == ERROR_NONE ?"
        " lsm_manifest_write(machine->keyspace.lsm, error) : code;\n"),
    "merged-file-goes": (
        "a file that was merged goes although a snapshot reads it",
        "scenario/a_snapshot_stays", "node/lsm/flush/flush.c",
        '#include "base/assert.h"\n', '#include "base/assert.h"\n#include "os/files.h"\n',
        "    for (unsigned i = 0; i < next->n_values; i++) {\n"
        "        next->values[i]->is_dropped = false;\n    }\n",
        "    for (unsigned i = 0; i < next->n_values; i++) {\n"
        "        next->values[i]->is_dropped = false;\n    }\n"
        "    for (unsigned i = 0; i < old->n_parts; i++) {\n"
        "        if (old->parts[i].file->is_dropped) {\n"
        "            (void)files_remove(old->parts[i].file->sstable.file.path, \"\", NULL);\n"
        "        }\n    }\n"),
    "received-rows-go": (
        "a start that goes on with a snapshot takes its files for the old ones",
        "scenario/files_are_put_in_place", "node/machine/persist/open.c",
        '    if (files_exists(path, "")) {\n        code = lsm_remove_files',
        "    if (path != NULL) {\n        code = lsm_remove_files"),
    "snapshot-cuts-rows": (
        "the end of a snapshot shortens files that the shard still has",
        "unit/snapshot_file", "os/fs.c",
        "check_unshared(fd, 1) == 0 ? ftruncate", "fd >= 0 ? ftruncate"),
    "move-truncates-shared-file": (
        "dropping a replica truncates files that the other shard of a split still uses",
        "os/fs.c", "check_unshared(fd, 0)", "check_unshared(fd, 1)"),
    "shard-db-unchecked": (
        "corruption in shard-N.db goes unnoticed", "node/machine/persist/checksum.c",
        "code == ERROR_NONE && computed != stored", "false"),
    "restore-reuses-versions": (
        "a restored cluster continues from the log indexes of its backup",
        "node/cluster/join/restore.c",
        "job->base_index = restore->saved.chosen;",
        "job->base_index = shards_get(restore->shards, i)->state.applied_index;"),
    "partial-restore-starts": (
        "a node starts on the remains of an interrupted restore", "scenario/interrupted_restore",
        "node/cluster/join/restore_file.c", "files_exists(dir, incomplete)", "false"),
    "recover-reuses-versions": (
        "a forced recovery continues from the log indexes of the surviving node",
        "node/offline/offline.c", "restore_base(floor, wall_ms);", "floor.index + 1;"),
    "recover-reuses-cursor-tag": (
        "a recovered cluster accepts its ancestor's cursors", "scenario/forced_recoveries_refuse",
        "node/offline/offline.c", "origin_shares_tag(&origin, cluster_id)", "false"),
    "shared-file-reused": (
        "new rows are written into a file that a snapshot or another shard still has",
        "unit/rows_room", "os/fs.c", "info.st_nlink == 1 ?", "info.st_nlink >= 1 ?",
        "fd < 0 || check_unshared(fd, 1) == 0", "fd < 0 || check_unshared(fd, 9) == 0"),
    "log-from-cache": (
        "after a failed sync a start believes the end of the log that is in memory only",
        "raft/log/log_recover.c",
        "    int result = write_last_batch(recover, newest->file);\n",
        "    int result = 0;\n",
        "        replace_torn_batch(recover, newest->number);\n",
        "        replace_torn_batch(recover, newest->number);\n"
        "        (void)write_last_batch(recover, newest->file);\n"),
    "wal-from-cache": (
        "after a failed sync a start relies on a WAL that is in memory only",
        "scenario/a_machine_keeps", "node/machine/persist/tables.c",
        "    int rc = options->is_in_memory ? SQLITE_OK : wal_rewrite(options->path);\n",
        "    int rc = SQLITE_OK;\n"),
    "lost-results": (
        "what exactly-once sessions remember is lost with a restart and in snapshots",
        "scenario/sessions_survive", "node/machine/persist/once_rows.c",
        "    if (code == ERROR_NONE) {\n"
        "        code = tables_each(&machine->tables, STATEMENT_RESULTS_ALL",
        "    if (code == ERROR_NONE && machine == NULL) {\n"
        "        code = tables_each(&machine->tables, STATEMENT_RESULTS_ALL"),
    "session-goes-back": (
        "session reads do not wait for what the session has seen",
        "scenario/a_session", "node/router/router_local.c",
        "    op->run.index = op->level == READ_SESSION ? op->min_index : route->shard->settled;\n",
        "    op->run.index = route->shard->settled;\n"),
    "maxstale-ignored": (
        "a bounded read is answered however old the replica is",
        "scenario/how_old", "node/router/router_local.c",
        "           (route->local.fresh_ms == 0 || "
        "now_ms > route->local.fresh_ms + op->max_stale_ms);\n",
        "           now_ms == 0 && route->local.fresh_ms == 0;\n"),
    "level-too-soon": (
        "a new feature level is used a while after the first upgrade, not the last one",
        "node/cluster/upgrade/controller.c",
        "        least_ms = timer->known_ms < least_ms ? timer->known_ms : least_ms;\n",
        "        least_ms = least_ms == UPGRADE_FOREVER || timer->known_ms > least_ms"
        " ? timer->known_ms : least_ms;\n"),
    "level-not-held": (
        "a new feature level is used as soon as all members know it",
        "node/cluster/upgrade/controller.c",
        "    return level < newest;\n", "    return level <= newest;\n"),
    "level-waits-for-fenced": (
        "a recovered shard stays at an older feature level until the lost nodes are replaced",
        "scenario/quorum_loss_recovery_gives_every_shard", "node/cluster/upgrade/controller.c",
        "!(is_final && is_gone) &&", "!(is_final && is_gone && level == 0) &&"),
    "retry-too-soon": (
        "a write is sent again before the outcome of its first attempt is known",
        "scenario/link_breaks", "node/router/outcomes/router_settle.c",
        "    return op->routing.state == OP_FORWARDED && op->routing.fence < fence;\n",
        "    (void)fence;\n    return op->routing.state == OP_FORWARDED;\n"),
    "revoked-token-reads": (
        "whether a token is still valid is looked at for writes only",
        "node/machine/catalog/access.c",
        "    if (token == NULL || expiry",
        "    if (token == NULL ? command_is_write(command->kind) : expiry"),
    "reader-writes": (
        "a transaction may write with a token that only reads", "node/machine/catalog/access.c",
        "    if (writes && token->access != COMMAND_ACCESS_READWRITE) {\n",
        "    if (writes && command->kind != COMMAND_TRANSACTION &&\n"
        "        token->access != COMMAND_ACCESS_READWRITE) {\n"),
    "corrupt-frames": (
        "peers believe frames without looking at their checksum", "raft/transport/wire.c",
        "    return decoder->crc == bytes_get_u32(decoder->header + 8) ? NULL : "
        "\"checksum mismatch\";\n",
        "    return NULL;\n"),
    "suffix-acknowledged": (
        "entries count as written although others have come to their places",
        "scenario/conflicting_suffix", "raft/core/group.c",
        "    clip_persists(group, first);\n",
        ""),
    "busy-node-elects": (
        "a node that was busy takes the others for silent",
        "scenario/busy_nodes", "raft/core/group.c",
        "group->heard_until_ms >= due_ms)",
        "group->heard_until_ms > 0)"),
    "lost-entries-unseen": (
        "a leader waits for ever for a follower that lost what it had acknowledged",
        "scenario/lost_what_it_acknowledged", "raft/core/group_receive.c",
        "    return quorum_is_reached(n, n_voters);\n"
        "}\n"
        "\n"
        "/* Detects a follower",
        "    return n > 100;\n"
        "}\n"
        "\n"
        "/* Detects a follower"),
    "rejection-sends-back": (
        "a late rejection sends the leader back behind what the follower holds",
        "scenario/late_rejections", "raft/core/group_receive.c",
        "        rejected = rejected <= match_before ? 0 : rejected;\n"
        "        last_index = last_index < match_before ? match_before : last_index;\n",
        ""),
    "late-word-is-fresh": (
        "what was long on its way counts as heard now",
        "scenario/late_words", "raft/core/group_receive.c",
        "    return is_own ? heard_ms : 0;\n",
        "    return is_own ? group->now_ms : 0;\n"),
    "standby-deposes": (
        "a standby helps to depose a leader that it hears",
        "scenario/standby_keeps", "raft/core/group_receive.c",
        "    if (group->now_ms >= group->contact_ms + group->options.election_ms) {\n",
        "    if (group->now_ms > 0) {\n"),
    "reader-votes": (
        "a reader gives its vote to whoever takes it for a voter",
        "scenario/reader_never_votes", "raft/core/group_receive.c",
        "    if (group->options.reads_only && is_for_voters(wire->kind)) {\n",
        "    if (group->options.reads_only && is_for_voters(0)) {\n"),
    "reader-fresh-by-arrival": (
        "a reader takes what it hears for as new as its arrival",
        "scenario/reader_knows", "raft/core/group_receive.c",
        "    return is_own ? heard_ms : 0;\n",
        "    return is_own ? group->now_ms : 0;\n"),
    "deposed-leader-vouches": (
        "a leader that hears of no majority tells its followers that they are up to date",
        "scenario/reader_knows", "raft/core/group_send.c",
        "    uint64_t silent_ms = peer->heard_ms > followed_ms ? "
        "peer->heard_ms - followed_ms : 0;\n",
        "    uint64_t silent_ms = 0;\n"),
    "torn-batch-stays": (
        "what is left of a torn batch can complete a later one",
        "scenario/torn_batch", "raft/log/log_recover.c",
        "    if (remains.same) {\n"
        "        replace_torn_batch(recover, newest->number);\n"
        "    }\n",
        "    (void)replace_torn_batch;\n"),
    "segment-gone-early": (
        "a segment goes although the loop has not heard of entries in it",
        "scenario/not_yet_told", "raft/log/log_segments_uv.c",
        "    while (log_index_segment_oldest(log->index) < log->settled_segment &&",
        "    while (log_index_segment_oldest(log->index) <\n"
        "               log_index_segment_newest(log->index) &&"),
    "recycled-too-soon": (
        "a segment is written over before its old name is gone for good",
        "scenario/log_keeps", "raft/log/log_files.c",
        "        /* The rename must be durable before the file's header is overwritten. */\n"
        "        result = fs_status(fs_sync_directory(files->dir));\n",
        "        result = 0;\n"),
    "newest-segment-unseen": (
        "nobody misses the newest segment of a log",
        "scenario/missing_segments", "raft/log/log_recover.c",
        ">= recover->recorded) {",
        ">= 0 * recover->recorded) {"),
    "loop-overtakes-job": (
        "the loop runs a job although one before it has ended and is not handed out yet",
        "scenario/a_loop_goes_on", "node/worker/workers_uv.c",
        "    if (jobs->n_dispatched > 1) {\n", "    if (workers == NULL) {\n"),
    "taken-back-behind": (
        "jobs that the loop takes back from a thread come behind later ones",
        "scenario/a_loop_goes_on", "node/worker/workers_uv.c",
        "    list_splice_tail(&taken, &jobs->waiting);\n", ""),
    "rows-go-meanwhile": (
        "rows leave the memory while only that can be read",
        "scenario/a_loop_goes_on", "node/machine/persist/instance.c",
        "    if (!machine->is_busy) {\n"
        "        (void)lsm_mark_flushed_clean",
        "    if (machine != NULL) {\n"
        "        (void)lsm_mark_flushed_clean"),
    "snapshot-of-now": (
        "a snapshot is named after the newest term, not after its own",
        "scenario/a_snapshot_stays", "node/machine/persist/snapshot.c",
        ".term = flushed->applied_term", ".term = machine->catalog.state.applied_term"),
    "covers-what-it-lacks": (
        "a node that lags behind says that it has all for the archive",
        "scenario/time_leaps", "node/backup/archive.c",
        "router_fresh_time_ms(archive->router, shard)",
        "shard_time_ms(shards_get(archive->shards, shard))"),
    "stored-child-is-ignored": (
        "a recovery ignores a child whose split its node has forgotten",
        "scenario/forgotten_child", "node/cluster/recovery/stored_children.c",
        "if (child < shards_count(shards)) {", "if (child < LIMIT_SHARDS) {"),
    "stored-child-is-believed": (
        "a node without the parent learns an abandoned split from a child's files",
        "scenario/revives_no_abandoned", "node/cluster/recovery/stored_children.c",
        "earlier != EARLIER_RECOVERY_NONE", "earlier == EARLIER_RECOVERY_OFFLINE"),
    "stale-parent-is-believed": (
        "a replica from before a recovery confirms the split that the recovery has abandoned",
        "scenario/despite_a_stale_parent", "node/cluster/recovery/split_verdict.c",
        "applied == 0 || witness->parent_may_be_stale", "applied == 0"),
    "recovered-child-is-doubted": (
        "a repeated recovery omits the child that its first attempt has recovered",
        "scenario/since_the_first_attempt", "node/cluster/recovery/stored_children.c",
        "state.applied_index >= split->index + JUMP_MIN", "state.applied_index == JUMP_MIN"),
    "superseded-child-is-believed": (
        "a node believes a recovered child that a later recovery has abandoned",
        "scenario/of_an_earlier_attempt", "node/cluster/recovery/stored_children.c",
        "->state.applied_index > state.applied_index", "->state.applied_index == UINT64_MAX"),
    "stale-handshake-is-recorded": (
        "a late HELLO replaces the record of a peer's release with that of an earlier process",
        "scenario/late_handshake", "node/cluster/join/admission.c",
        "if (identity->is_stale) {", "if (identity->is_stale && node == 0) {"),
    "noted-split-is-missed": (
        "an offline recovery applies the note of a split whose child it lacks",
        "scenario/only_shard_0_has_logged", "node/offline/survivor.c",
        "note_shards(all, slot_map_shards(&listed));", "note_shards(all, 0);"),
    "abandoned-child-stays": (
        "an offline recovery keeps the child of a split that it abandons",
        "scenario/forgotten_split", "node/offline/survivor.c",
        "code = machine_remove_child(path, error);", "(void)error;"),
    "covers-its-own-time": (
        "a follower reports a time to the archiver that its new leader has not reached",
        "scenario/commits_before_it_knows", "node/router/router_local.c",
        "max_ms = route->local.pending_contact.time_max_ms;", "max_ms = UINT64_MAX;"),
    "covers-what-is-to-come": (
        "a file of the archive covers a moment although entries from before it are in the next one",
        "integration/ends_early", "client/cli/backup/command_archive.c",
        "if (has_all && goal->covered_ms > part->covered_ms) {",
        "if (goal->covered_ms > part->covered_ms) {"),
    "archived-too-soon": (
        "nodes hear that all is archived although entries are missing",
        "integration/ends_early", "client/cli/backup/command_archive.c",
        "uint64_t own_ms = has_all ? goal->until_ms : 0;", "uint64_t own_ms = goal->until_ms;"),
    "unknown-age-is-the-uptime": (
        "an archiver that has not finished a pass reports the archive as complete until its boot",
        "integration/archiver_on_a_rebooted_host", "client/cli/backup/command_archive.c",
        "bool is_known = archiver->archived_until_ms > 0;", "bool is_known = true;"),
    "archiver-restarts-its-pass": (
        "busy shards fill every file and keep the later shards out of the archive",
        "integration/no_file_can_hold_all_shards", "client/cli/backup/command_archive.c",
        "    if (!is_continued) {", "    if (true) {"),
    "archiver-reads-one-shard": (
        "the archiver needs a round trip for each shard",
        "integration/shards_share_round_trips", "client/cli/backup/command_archive.c",
        "concurrency *= 2;", "concurrency = 1;"),
    "unsent-snapshot-stays": (
        "a snapshot that is not sent after all is held for ever, and no other one is made",
        "scenario/a_snapshot_that", "node/replica/shard_snapshots.c",
        "    } else {\n"
        "        release_pin(shard);\n"
        "    }\n", "    }\n"),
    "refused-stream-goes-on": (
        "a leader that refused a write takes those that were sent behind it",
        "scenario/the_order", "node/router/router_lead.c",
        "                    !is_refused(route, from, forward);", "                    true;"),
    "late-refusal-counts": (
        "a late refusal of an earlier attempt is taken for the answer to the present one",
        "scenario/a_late_refusal", "node/router/outcomes/router_settle.c",
        "(op->routing.state != OP_FORWARDED || op->routing.term != reply->term ||\n"
        "                       op->routing.series != reply->series)",
        "op->routing.state != OP_FORWARDED"),
    "gathering-is-refused": (
        "a write whose time is over is called not carried out, and then proposed",
        "scenario/a_gathering_write", "node/router/outcomes/router_timeouts.c",
        " && op->routing.state != OP_BATCHED", ""),
    "one-project-floods": (
        "a project's flood goes on its way at once although others use the shard",
        "scenario/a_flood_beside_another_project", "node/router/schedule/window.c",
        "!neighbors_in_node(route, op->submission.project) && ", ""),
    "costly-reads-not-throttled": (
        "a project's costly reads are not throttled although others use the shard",
        "scenario/a_costly_project_is_throttled", "node/router/schedule/throttle.c",
        "throttled->may_read_rows : throttled->may_read);",
        "throttled->may_read_rows : throttled->reading == NULL);"),
    "purge-outruns-followers": (
        "the leader purges keys without waiting for a quorum to apply its steps",
        "scenario/a_costly_purge", "node/replica/shard_expiry.c",
        "return 2 * n_current <= n_voters;", "return n_current > n_voters;"),
    "postponed-read-stays-counted": (
        "a project's queue counts a read as in flight after the shard has postponed it",
        "scenario/postponed_before_its_writes", "node/router/schedule/project_queue.c",
        " && !list_empty(&op->link)", ""),
    "read-overtakes-postponed": (
        "a pipelined read runs although the writes before it were postponed",
        "scenario/postponed_writes", "node/router/router_lead.c",
        "op->routing.read.job->gateway = op->after_writes ?",
        "op->routing.read.job->gateway = op->is_write ?"),
    "pause-not-flushed": (
        "a restarted replica executes writes that the others postpone",
        "unit/budget", "node/machine/persist/flush.c",
        "    if (credits->is_changed) {", "    if (credits->is_changed && credits->n == 0) {"),
    "floor-ignored": (
        "a replica that was given up votes for a candidate that lacks what it had",
        "scenario/an_emptied_replica", "raft/core/group_receive.c",
        "    if (log_position_is_before(last, group->options.floor)) {\n",
        "    if (log_position_is_before(last, last)) {\n"),
    "emptied-replica-stands": (
        "a replica that was given up stands for election by a configuration of the past",
        "scenario/an_emptied_replica", "raft/core/group_start.c",
        "    group->refilling = !group_has_floor(group, applied_index);\n",
        "    group->refilling = false;\n"),
    "old-voter-goes-first": (
        "a shard that moves loses its old voter before the new one has its vote",
        "scenario/a_drained_leader", "node/cluster/membership/controller.c",
        ".can_wait = is_placed && is_usable,", ".can_wait = !is_placed && is_usable,"),
    "forgotten-is-not-done": (
        "a far node sends a write again of which the replicas remember nothing",
        "scenario/no_replica_remembers", "node/router/outcomes/router_recall.c",
        "op->routing.write.outcome_lost = op->run.index < recall->since;",
        "op->routing.write.outcome_lost = false;"),
    "recall-omits-held-write": (
        "a former leader does not ask for the outcome of a write that another one has overtaken",
        "scenario/an_overtaken_write", "node/router/outcomes/router_recall.c",
        "lowest = op->routing.sequence < lowest ?", "lowest = lowest == UINT64_MAX ?"),
    "followers-keep-no-outcomes": (
        "only the leader remembers what became of far nodes' writes",
        "scenario/died_with_its_leader", "node/worker/jobs.c",
        "bool is_kept =",
        "    bool is_kept = is_awaited &&\n"),
    "far-read-overtakes": (
        "a read finishes while the one before it may be sent again",
        "scenario/session_read_is_not_overtaken", "node/sessions/replies/read_order.c",
        "    if (is_first && !read_order_is", "    if (!read_order_is"),
    "outdated-read-is-kept": (
        "a pipelined read keeps a result that is older than that of the read before it",
        "scenario/a_linearizable_read_is_not_overtaken", "node/sessions/replies/read_order.c",
        "slot->op.run.seen_index < least->index", "slot->op.run.seen_index == 0"),
    "lost-refusal-blames-the-disk": (
        "a gateway reports a full disk for a write whose refusal it has not received",
        "scenario/a_lost_refusal_keeps_the_order", "node/router/outcomes/router_settle.c",
        "op, ERROR_BUSY,", "op, ERROR_NOSPACE,"),
    "script-resent-late": (
        "a script whose refusal was lost is resent after a later script of its client has run",
        "scenario/keeps_the_order_of_scripts", "node/router/outcomes/script_order.c",
        "    if (op == oldest) {", "    if (op->routing.sequence >= oldest->routing.sequence) {"),
    "far-way-is-no-age": (
        "the way from another node's replica does not count for MAXSTALE",
        "scenario/counts_as_age", "node/router/router_remote.c",
        "reply->age_ms + (router_now(route->router) - op->routing.sent_ms);", "reply->age_ms;"),
    "far-events-twice": (
        "a node that gets a shard tells events again that it had from another one",
        "unit/feed", "node/feed/feed.c",
        "        if (event.index <= already_applied) {\n",
        "        if (event.index <= already_applied * 0) {\n"),
    "messages-replayed": (
        "a new subscription on a lagging replica receives messages that were published before it",
        "scenario/pubsub_a_lagging", "node/sessions/pubsub/subscriptions.c",
        "event->index <= (is_published ? name->barrier : name->start)", "event->index == 0"),
    "outdated-reply-is-cached": (
        "a reply that an event has overtaken gets no invalidation",
        "scenario/tracking_invalidation_follows_an_outdated",
        "node/sessions/tracking/invalidator.c",
        "key == NULL || index < key->changed_index", "key == NULL"),
    "silent-feed-is-trusted": (
        "client caches stay valid while their node gets no events",
        "scenario/tracking_a_partition", "node/sessions/tracking/tracking.c",
        "UNCONFIRMED_MAX_MS = 3000", "UNCONFIRMED_MAX_MS = 3000000"),
    "cache-awaits-purge": (
        "clients keep expired keys until they are purged",
        "scenario/tracking_does_not_wait_for_a_late", "node/sessions/tracking/freshness.c",
        " && result->integer <= PURGE_DELAY_MAX_MS", ""),
    "commit-of-any-term": (
        "a replica without a leader applies its own entry at an index that another term committed",
        "scenario/a_commit_of_another_term", "node/replica/shard_quarantine.c",
        "term == entry.term", "term != 0"),
    "older-credentials": (
        "a late read replaces the credentials with an older table",
        "scenario/an_older_table_of_credentials", "node/sessions/auth/keyring.c",
        "table.index <= keyring->table.index", "table.index == keyring->table.index"),
    "hand-over-before-parent": (
        "subscribers move to the child of a split before the parent has delivered its events",
        "scenario/a_lagging_parent_delivers", "node/cluster/relay/relay.c",
        "feed_index(relay->feed, split->parent) >= split->index", "split->index > 0"),
    "rollback-keeps-edit": (
        "a rollback keeps the bytes that were changed in place",
        "unit/rollback", "node/lsm/memtable/undo_log.c",
        "log->is_editing && size > 0", "log->is_editing && size > 3"),
    "rollback-hides-expired": (
        "the quota no longer finds the expired keys that a rollback has restored",
        "unit/rollback", "node/lsm/expiry_index.c",
        "has_searched = true", "has_searched = false"),
    "rollback-keeps-clear": (
        "compaction drops the rows of a clear that was rolled back",
        "unit/rollback", "node/lsm/point_access.c",
        "&clear, sizeof clear);\n        return;", "&clear, sizeof clear);"),
    "edits-finish-early": (
        "STAGE COMMIT hashes the edited rows of all projects, but a rollback restores only one",
        "unit/generated", "node/machine/keyspace/rows.c",
        "&keyspace->edited, project->rows_id)", "&keyspace->edited, project->id)",
        "projects_by_rows_id(", "projects_by_id(",
        "    ASSERT(keyspace->savepoint == NULL);\n",
        "    void lsm_end_edit(struct lsm *, struct memtable_row *);\n",
        "cached->row.hash = hash;", "lsm_end_edit(keyspace->lsm, cached); cached->row.hash = hash;",
        "buffer_free(&keyspace->edited);",
        "if (keyspace->savepoint == NULL) { buffer_free(&keyspace->edited); }",
        "    struct project *pages = keyspace_companion(keyspace, database);",
        "    rows_finish_edits(keyspace);\n"
        "    struct project *pages = keyspace_companion(keyspace, database);",
        "node/lsm/memtable/undo_log.c",
        "void undo_log_update_metadata(",
        '#include "node/lsm/lsm_internal.h"\n'
        "void lsm_end_edit(struct lsm *, struct memtable_row *);\n"
        "void lsm_end_edit(struct lsm *lsm, struct memtable_row *kept) {\n"
        "    if (lsm->undo.is_open) { save_metadata(&lsm->undo, kept); }\n}\n"
        "void undo_log_update_metadata("),
    "edit-stays-staged": (
        "a replacement keeps the old hash of a row that its entry has edited",
        "unit/rollback", "node/machine/keyspace/rows.c",
        "projects_by_rows_id(&keyspace->catalog->projects, reader_u64(&rows))",
        "projects_by_id(&keyspace->catalog->projects, reader_u64(&rows))"),
    "feed-splits-late": (
        "a node without a replica advances a child's subscribers with the parent's feed",
        "scenario/if_a_poll_reveals", "node/cluster/relay/relay.c",
        "newest >= relay->n_shards_with_feed ? UINT64_MAX : index", "index"),
    "record-overtakes-pop": (
        "a leader on a full disk refuses the record of a job whose pop it has not applied yet",
        "scenario/its_pop_late", "node/router/router_admission.c",
        "WAIT_MAX_MS = 1000", "WAIT_MAX_MS = 0"),
    "large-write-loses-turn": (
        "a write that waits for the memory permit lets other clients go first",
        "scenario/no_client_starves", "node/router/schedule/resend.c",
        "    if (denial != WAIT_NONE) {", "    if (false) {"),
    "oversized-everywhere": (
        "a follower applies an oversized entry in every shard at once",
        "scenario/rows_of_one_oversized_entry", "node/replica/shard_oversized.c",
        "    return claim->is_granted;", "    return true;"),
    "oversized-until-applied": (
        "the claim of an oversized entry ends before its rows are flushed",
        "scenario/rows_of_one_oversized_entry", "node/replica/shard_oversized.c",
        "state->flushed_index < index && state->is_full", "false && state->is_full"),
    "log-backlog-unlimited": (
        "a follower accepts entries faster than its disk stores them",
        "scenario/queues_a_limited_number", "raft/log/log_uv.c",
        "    return backlog_size > 0 && ", "    return false && "),
    "script-effects-unlimited": (
        "a leader keeps the large effects of any number of scripts",
        "scenario/effects_of_one_script_at_a_time", "node/scripts/commit.c",
        "    return (bytes < limit ||", "    return (true ||"),
    "script-discards-uncounted": (
        "scripts whose effects lack memory fail one by one, seconds apart",
        "scenario/fail_together_while_memory", "node/scripts/execution.c",
        "    queue->n_discards++;\n", ""),
    "silent-while-reading": (
        "a leader sends no heartbeats to a follower while it reads entries for it",
        "scenario/heartbeats_while_its_entries", "raft/core/group_send.c",
        "    if (!append_queue_is_empty(&peer->queue) &&",
        "    if (!peer->reading && !append_queue_is_empty(&peer->queue) &&"),
    "sends-behind-gap": (
        "a leader sends a whole window of entries to a follower that has rejected the first ones",
        "scenario/queues_a_limited_number", "raft/core/group_receive.c",
        "last_index < peer->queue.prev) {", "false) {"),
    "large-result-unreserved": (
        "writes of all shards return and store large values at once",
        "scenario/with_a_large_result_waits", "node/machine/keyspace/operation.c",
        "    return context->request == NULL ||", "    return true ||"),
    "rounds-restart": (
        "a replica that has returned to its node reuses the numbers of ReadIndex rounds",
        "raft/core/group_vacate.c", "    group->reads = reads;\n", "    (void)reads;\n",
        "node/router/router_lead.c", "    ASSERT(round > route->lead.confirmed_round);\n", ""),
    "reserve-stays-lent": (
        "blocks that were lent to a snapshot are not held again when that is lost",
        "unit/disk", "node/disk/disk.c",
        "        disk->is_reserve_lent = false;\n"
        "        allocate_reserve(disk);",
        "        disk->is_reserve_lent = false;\n"),
    "snapshot-behind-split": (
        "a parent sends a snapshot from behind a split whose child may be on one node only",
        "scenario/the_only_node_with_the_child", "node/cluster/split/splitter.c",
        "split->index != 0 && index >= split->index) {\n", "split->index != 0 && index == 0) {\n"),
    "split-done-at-once": (
        "a split is taken for done before a majority has the child",
        "scenario/the_only_node_with_the_child", "node/cluster/split/controller.c",
        "child->commit > split->index",
        "child->commit >= split->index"),
    "child-for-any-directory": (
        "a replaced node makes a child whose members name the directory that was lost",
        "scenario/a_replaced_node_replays", "node/cluster/split/splitter.c",
        "    return is_named;\n", "    return is_named || config.size > 0;\n"),
    "gate-opens-early": (
        "writes go to a child while older ones are still with its parent",
        "scenario/pipelined_writes_of_far", "node/router/router_moves.c",
        "        if (owner != op->shard) {\n",
        "        if (owner != op->shard && !op->is_write) {\n"),
    "start-prints-long-terms": (
        "libraft overflows a buffer when it starts with long terms and indexes",
        "scenario/nodes_start_with_long_terms", "raft/core/libraft.c",
        "    without_term.start.term = 0;\n", ""),
    "space-forgets-backoff": (
        "a full node and a leaving node pass the leadership back and forth",
        "scenario/keeps_its_backoff", "node/cluster/fitness/succession.c",
        "    if (now_ms < succession->retry_at_ms) {\n",
        "    if (group_role(group) != GROUP_LEADER) {\n"
        "        *succession = (struct succession){0};\n    }\n"
        "    if (now_ms < succession->retry_at_ms) {\n"),
    "backlog-blocks-election": (
        "a deposed leader keeps a link that still delivers its old appends",
        "scenario/the_delayed_appends", "raft/core/group_receive.c",
        "group->due.backlogged = peer->id;", "group->due.backlogged = 0;"),
    "stall-restarts-at-election": (
        "the stall of a state machine is measured only while it leads",
        "scenario/a_new_leader_yields_at_once", "node/cluster/fitness/fitness.c",
        "own->stalled_ms = has_progressed ? 0 :",
        "own->stalled_ms = has_progressed || (!own->has_led_in_stall && "
        "group_role(replica->group) != GROUP_LEADER) ? 0 :"),
    "unfit-leader-stays": (
        "only a full disk makes a leader yield", "node/cluster/fitness/succession.c",
        ".own_faults = faults};", ".own_faults = faults & FITNESS_DISK_LOW};"),
    "slow-voters-count": (
        "a leader yields although no quorum can store its votes in time",
        "scenario/a_leader_yields_only_if_a_quorum", "node/cluster/fitness/succession.c",
        "&& !has_stopped_serving(candidates)) {",
        "&& !has_stopped_serving(candidates) && false) {"),
    "balancing-ignores-slow-voters": (
        "a shard is transferred to a preferred leader that cannot be elected",
        "scenario/balancing_starts_no_election", "node/cluster/observer.c",
        ".votes_slowly = fitness_votes_slowly(observer->fitness, id),", ""),
    "slew-follows-one-clock": (
        "cluster time follows a single wall clock that is ahead",
        "scenario/slew_ignores", "node/replica/wall_time.c",
        "quorum = quorum_size(n_voters)", "quorum = 1"),
    "full-follower-left": (
        "a follower without room is left behind, although the shard has become small",
        "scenario/a_full_follower_gets", "node/replica/shard.c",
        "    shard_help_full_followers(shard, now_ms);\n", ""),
    "merges-hurry": (
        "merges run at full speed beside a few writes",
        "scenario/merges_take_their_time", "node/worker/jobs.c",
        "        machine_set_compaction_rate(machine, job->compaction.bytes_per_s);\n", ""),
    "parent-keeps-writing": (
        "a parent carries out writes for projects that it has given away",
        "scenario/pipelined_writes_keep", "node/machine/catalog/access.c",
        "catalog->slots.n_splits > 0",
        "catalog->slots.n_splits > 0 && !command_is_write(command->kind)"),
    "copy-without-budget": (
        "COPY of a collection skips the memory budget",
        "unit/budget", "node/machine/keyspace/operation.c",
        "work);\n    return afford_memory(op, (int64_t)bytes);",
        "work);\n    return true;"),
    "renewal-ends-pause": (
        "the renewal of credits ends a pause", "unit/budget", "node/machine/exec/credits.c",
        "credits->accounts[i].is_paused ||", ""),
    "failover-overtakes": (
        "after a failover, a write overtakes postponed ones",
        "scenario/postponed_writes_of_a_paused_reader", "node/router/schedule/resend.c",
        "op->routing.queue->state != QUEUE_DRAINING ||", "op->routing.queue != NULL ||"),
    "replies-stop-replication": (
        "large replies to a follower keep entries from reaching it",
        "scenario/a_stream_of_large_replies", "raft/core/group_send.c",
        "peer->id, PEER_TRAFFIC_ENTRIES)", "peer->id, PEER_TRAFFIC_OTHER)"),
    "small-entries-wait": (
        "small entries wait behind the large entries of other shards",
        "scenario/a_stream_of_large_entries", "raft/core/group_send.c",
        "priority_for(group, peer->id, frame.bytes) == PEER_PRIORITY_BULK", "frame.bytes > 0"),
    "waiting-entries-silence-leader": (
        "a shard sends no heartbeats while its entries wait for the link",
        "scenario/a_stream_of_large_entries", "raft/core/group_send.c",
        "peer->append_sent_ms + group->options.heartbeat_ms", "peer->append_sent_ms + 1000000"),
    "ended-suspension-disconnects": (
        "a lagging replica ends new subscriptions at a suspension that is over",
        "scenario/pubsub_a_lagging_replica_ignores", "node/sessions/pubsub/grant.c",
        "grant->checked = barrier;", "grant->checked += 0;"),
    "unverified-grant-delivers": (
        "a subscription whose check has failed receives the events of a deleted project",
        "scenario/does_not_outlive_a_deletion", "node/sessions/pubsub/subscriptions.c",
        "if (subscriber->grant.is_unverified ||", "if (false ||"),
    "fence-behind-replies": (
        "a read behind large replies causes a fence, which stops the shard's other projects",
        "scenario/a_first_burst_of_large_reads", "node/router/outcomes/router_timeouts.c",
        "    note_earlier_replies(route, op);", "    (void)note_earlier_replies;"),
    "fence-doubles-replies": (
        "after a fence, the leader answers both attempts of a large read",
        "scenario/fences_do_not_multiply", "node/router/router_lead.c",
        "if (gateway_of(route, op) == node) {", "if (gateway_of(route, op) == node + 100) {"),
    "large-write-waits-in-log": (
        "a large write waits for memory in the log, where it delays its whole shard",
        "scenario/a_large_write_that_waits", "node/replica/shard_lead.c",
        "workers_share_shift(shard->options.workers)", "0"),
    "replaced-receipt-expires": (
        "expiry removes a receipt that was replaced meanwhile",
        "unit/receipts", "node/machine/exec/receipts.c",
        "expiry_is_due(rows.head.expires_at_ms, op->context->catalog->state.clock_ms)", "true"),
    "child-purges-before-split": (
        "a child purges sessions before it knows its projects, and applies a retry twice",
        "unit/machine_split", "node/machine/exec/apply.c",
        "!command_batch_is_split(entry) || state->level < MACHINE_LEVEL_8",
        "entry.size > 0 || state->level < MACHINE_LEVEL_8"),
    "discard-in-any-shard": (
        "--discard ignores the shard number", "unit/bad_entry", "node/machine/codec/bad_entry.c",
        " && item->shard == discard.shard", ""),
    "birth-moves-rows": (
        "the rows of a child lose their old names before its database has its new one",
        "scenario/a_lone_node_loses_power", "node/machine/persist/child.c",
        "lsm_share_files(pending, path, error)", "lsm_move_files(pending, path, error)"),
}


def test_of(name: str) -> str:
    """Of ctest, or integration/ or scenario/ and the word that chooses it."""
    second = BUGS[name][1]
    return "sim" if second.endswith(".c") else second


def changes_of(name: str) -> dict[str, list[tuple[str, str]]]:
    """File and its pairs, for each file."""
    changes: dict[str, list[tuple[str, str]]] = {}
    left = list(BUGS[name][1 if test_of(name) == "sim" else 2 :])
    path = ""
    while left:
        if left[0].endswith(".c"):
            path = left.pop(0)
        changes.setdefault(path, []).append((left.pop(0), left.pop(0)))
    return changes


def with_bug(name: str, root: str, path: str) -> str:
    with open(os.path.join(root, path), encoding="utf-8") as file:
        text = file.read()
    for old, new in changes_of(name)[path]:
        if text.count(old) != 1:
            sys.exit(
                f"bugs.py: the text of {name} occurs {text.count(old)} times in {path}, "
                "not once: the code has moved on"
            )
        text = text.replace(old, new)
    if name == "local-clock-expiry":
        text = "#include <time.h>\n" + text
    return text


def apply(name: str, root: str, path: str, out: str) -> None:
    text = with_bug(name, root, path)
    file = Path(out)
    # An unchanged file keeps its timestamp, so that editing one mutant does not rebuild them all.
    if not file.exists() or file.read_text(encoding="utf-8") != text:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")


def command_of(name: str, root: str, build: str) -> list[str]:
    kind, _, word = test_of(name).partition("/")
    if kind == "integration":
        runner = os.path.join(root, "tests/integration/run.py")
        return [runner, "--jobs", "1", "--binary", f"{build}/bugs/{name}/node/invoke-kvd", word]
    program = os.path.join(build, "tests", "unit" if kind == "unit" else "sim", f"bug_{name}")
    if kind == "scenario":
        return [program, "--scenarios", word]
    limits = ["--swarm", "--seeds", str(SEEDS), "--minutes", "inf", "--no-shrink"]
    return [program, *limits, *SWARM_OPTIONS.get(name, [])] if kind == "sim" else [program]


# What found it, in the output of the simulator, of a unit test, of integration tests.
FOUND = re.compile(
    r"^FAILED at [0-9.]+ s: (.*)$|^seed \d+ failed: (\S+)|^(assertion failed: .*)$"
    r"|^\[  FAILED  \] (\w+)$|^Failed:\n\s*(\S+)"
    r"|^\*\*\* (.* detected) \*\*\*: terminated$|^fatal: (shard \d+, .*)$",
    re.M,
)
# Failures that an overloaded machine can cause. SIGKILL comes from a CPU or memory limit.
EXHAUSTED = re.compile(
    r"^seed \d+ failed: signal9$|still ran after \d+ s|\b(TimedOut|TimeoutExpired|TimeoutError): .*"
    r"|waited [0-9.]+ s for .*",
    re.M,
)
CAUGHT, SURVIVED, INCONCLUSIVE = "caught", "SURVIVED", "INCONCLUSIVE"


class Verdict(NamedTuple):
    outcome: str
    reason: str = ""
    seed: str = ""  # The first seed that failed in a swarm.


def run_test(command: list[str], timeout_s: float | None = None) -> Verdict:
    """Only a failure that the test reports catches a mutant. A timeout proves nothing."""
    # The simulator writes its failures to $COUNTS, where they would fail the calling soak stage.
    env = {name: value for name, value in os.environ.items() if name != "COUNTS"}
    try:
        result = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=env,
                                text=True, errors="replace", timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        return Verdict(INCONCLUSIVE, f"the test timed out after {timeout_s} s")
    if result.returncode == 0:
        skipped = re.search(r"SKIPPED .*", result.stdout)
        return Verdict(INCONCLUSIVE, skipped[0]) if skipped else Verdict(SURVIVED)
    if exhausted := EXHAUSTED.search(result.stdout):
        return Verdict(INCONCLUSIVE, exhausted[0])
    if found := FOUND.search(result.stdout):
        seed = re.search(r"^seed (\d+) failed", result.stdout, re.M)
        return Verdict(CAUGHT, next(filter(None, found.groups())), seed[1] if seed else "")
    return Verdict(INCONCLUSIVE, f"exit status {result.returncode} without a failed check")


@functools.cache
def passes_unmodified(build: str, *options: str) -> bool:
    return run_test([f"{build}/tests/sim/sim", *options]).outcome == SURVIVED


def run_swarm(name: str, command: list[str], build: str) -> Verdict:
    """The search for a seed is expensive, so the one that last caught the mutant runs first."""
    saved = Path(build, "tests/sim/bugs", name, "seed")
    verdict = Verdict(SURVIVED)
    if saved.exists():
        verdict = run_test([*command, "--first", saved.read_text(encoding="ascii"), "--seeds", "1"])
    if verdict.outcome != CAUGHT:
        verdict = run_test(command)
    if verdict.outcome != CAUGHT:
        return verdict
    # The merge gate does not run this seed, and a real bug in it would seem to catch every mutant.
    if not passes_unmodified(build, "--seed", verdict.seed, *SWARM_OPTIONS.get(name, [])):
        return Verdict(INCONCLUSIVE, f"seed {verdict.seed} also fails without the mutant")
    saved.write_text(verdict.seed, encoding="ascii")
    return verdict._replace(reason=f"seed {verdict.seed}: {verdict.reason}")


def run_one(name: str, root: str, build: str) -> Verdict:
    command = command_of(name, root, build)
    if test_of(name) == "sim":
        return run_swarm(name, command, build)
    return run_test(command, UNIT_TIMEOUT_S if test_of(name).startswith("unit/") else None)


def cpu_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def chosen(words: list[str]) -> list[str]:
    return [
        name
        for name in BUGS
        if (not words and name not in UNDETECTED)
        or name in words
        or any("/" in word and test_of(name).startswith(word) for word in words)
    ]


def table(root: str, build: str, words: list[str]) -> int:
    names = chosen(words)
    if not names:
        sys.exit("bugs.py: there is no such bug")
    targets = [f"bug_{name}" for name in names]
    if any(test_of(name) == "sim" for name in names):
        targets.append("sim")
    build_them = ["cmake", "--build", build, "--target", *targets]
    subprocess.run(build_them, check=True, stdout=subprocess.DEVNULL)
    missed = 0
    print(f"{'mutant':26} {'test':40} {'CPU':>6}  result")
    for name in names:
        before = cpu_seconds()
        outcome, reason, _ = run_one(name, root, build)
        missed += outcome != CAUGHT
        took = cpu_seconds() - before
        print(f"{name:26} {test_of(name):40} {took:4.0f} s  {outcome}  {reason[:100]}", flush=True)
    if not words:
        print(f"SKIPPED {', '.join(UNDETECTED)}: the simulator is not known to detect them")
    print(f"{len(names) - missed} of {len(names)} deliberate bugs found")
    return 1 if missed else 0


def main(arguments: list[str]) -> int:
    if arguments == ["sources"]:
        for name in BUGS:
            print(name, test_of(name), *changes_of(name))
        return 0
    if arguments[:1] == ["check"] and len(arguments) == 2:
        for name in BUGS:
            for path in changes_of(name):
                with_bug(name, arguments[1], path)
        return 0
    if arguments[:1] == ["apply"] and len(arguments) == 5:
        apply(*arguments[1:])
        return 0
    if arguments[:1] == ["table"] and len(arguments) >= 3:
        return table(arguments[1], os.path.abspath(arguments[2]), arguments[3:])
    print(__doc__)
    return 64


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
