# Plans the upgrade of this host. Sets invoke_kv_step to `repair` for a stopped node, `upgrade` for an upgrade or
# rollback, `restart`, or an empty string. invoke_kv_story describes the step to the operator.
#
# The installed package can be newer than the running process after an interrupted run or an upgrade with apt. If dpkg
# was interrupted, it first tries to finish that installation.
- name: Query the installed and running versions
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        [ "$1" = True ] || dpkg --force-confdef --force-confold --configure -a >&2 || true
        installed=$(dpkg-query --show --showformat='${db:Status-Status} ${Version}' invoke-kv 2>/dev/null) || true
        case $installed in
          'installed '*) echo "${installed#installed }" ;;
          '' | not-installed* | config-files*)
            echo
            [ -s "$2/identity" ] || echo Node=no
            ;;
          *) echo ;;
        esac
        ! dpkg --verify invoke-kv 2>/dev/null | grep -q ' /usr/bin/invoke-kvd$' || echo Damaged=yes
        systemctl show --property=ActiveState,SubState,NRestarts invoke-kv.service
        server=/proc/$(systemctl show --property=MainPID --value invoke-kv.service)/exe
        readlink "$server" || true
        # The feature levels of the package and of the process. Releases before level 3 do not declare theirs:
        # level 2 added the archiver, and level 3 added go-back.
        level=$(dpkg-query --show --showformat='${Provides}' invoke-kv 2>/dev/null | sed -n 's/.*invoke-kv-level (= \([0-9]*\)).*/\1/p')
        if [ -n "$level" ]; then
          echo "Level=$level"
          if help=$("$server" --help 2>/dev/null) && [ "${help#Usage: invoke-kvd}" != "$help" ]; then
            echo "$help" | grep -q go-back || echo Level=2
          fi
        elif [ -e /lib/systemd/system/invoke-kv-archive.service ]; then
          echo Level=2
        elif [ "${installed%% *}" = installed ]; then
          echo Level=1
        fi
      - sh
      - "{{ ansible_check_mode }}"
      - "{{ invoke_kv_data_dir }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
  register: invoke_kv_query
  changed_when: false
  check_mode: false

- name: Check that a node is installed on the host
  ansible.builtin.assert:
    that: "'Node=no' not in invoke_kv_query.stdout"
    fail_msg: >-
      Cannot upgrade: {{ inventory_hostname }} has no node yet. Run site.yml to bootstrap a cluster, or add-node.yml to
      add the host to an existing one. Nothing was changed
    quiet: true

- name: Check the shard files
  ansible.builtin.import_tasks: truncated_files.yml

- name: Configure the package repository
  ansible.builtin.include_tasks: repository.yml
  when: invoke_kv_repository | length > 0

- name: Determine the target version
  ansible.builtin.import_tasks: wanted.yml

- name: Determine whether the node needs an upgrade, a restart or a repair
  ansible.builtin.set_fact:
    invoke_kv_step: "{{ step }}"
    invoke_kv_story: "{{ stories[step] }}"
    invoke_kv_release_levels: "{{ said | regex_findall('Level=([0-9]+)') | map('int') | list }}"
  vars:
    said: "{{ invoke_kv_query.stdout }}"
    # A node in a restart loop does not count as running.
    runs: >-
      {{ said is search('ActiveState=(active|reloading)') or
      (said is search('ActiveState=activating') and 'SubState=auto-restart' not in said and said is search('NRestarts=0')) }}
    step: >-
      {{ 'repair' if not runs else 'upgrade' if invoke_kv_installed != invoke_kv_wanted or 'Damaged=yes' in said
      else 'restart' if '(deleted)' in said else '' }}
    stories:
      "": runs {{ invoke_kv_wanted }} already
      restart: restarted, because it was still running the version installed before {{ invoke_kv_wanted }}
      repair: was not running, repaired with {{ invoke_kv_wanted }}
      upgrade: from {{ invoke_kv_installed or 'a partially installed package' }} to {{ invoke_kv_wanted }}

- name: Query the cluster's feature level
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'level', '--json'] }}"
  register: invoke_kv_level
  changed_when: false
  failed_when: false # Releases before level 3 do not have this command.
  check_mode: false

# Ansible evaluates fail_msg even if the assertion holds, so the wanted level keeps every list from being empty.
- name: Check that the version is compatible with the cluster's feature level
  ansible.builtin.assert:
    that: invoke_kv_step == '' or (enabled | int <= wanted | int and highest | int - 1 <= wanted | int <= lowest | int + 1)
    fail_msg: >-
      Cannot install {{ invoke_kv_wanted }} (feature level {{ wanted }}) on {{ inventory_hostname }}:
      {% if wanted | int < enabled | int -%}
      the cluster has enabled level {{ enabled }}, so it can no longer be rolled back. To return to that version, restore a
      backup from before the level was enabled (see docs/ansible.md).
      {% elif wanted | int > lowest | int + 1 -%}
      the cluster is at level {{ lowest }}, and an upgrade cannot skip a level. First upgrade every node to a release of level
      {{ lowest | int + 1 }} and enable that level (invoke-kv cluster level {{ lowest | int + 1 }}). Use the release that the
      table in docs/upgrades.md names{{ ': 7b, even if the nodes already run 7a' if lowest | int == 6 else '' }}.
      {% else -%}
      a host has a release of level {{ highest }}, and a rollback cannot skip a level. First roll back to a release of level
      {{ highest | int - 1 }}.
      {% endif -%}
      No node was changed.
    quiet: true
  vars:
    wanted: "{{ invoke_kv_wanted_level }}"
    # Empty if no node runs, or if the nodes are too old to report the level.
    reported: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='invoke_kv_level') | selectattr('rc', 'defined')
      | selectattr('rc', 'equalto', 0) | map(attribute='stdout') | map('from_json') | map(attribute='level') | list }}
    releases: "{{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='invoke_kv_release_levels', default=[]) | flatten }}"
    enabled: "{{ (reported + [wanted | int]) | max }}"
    # A node that is catching up reports a lower level than the cluster has. A host that is being repaired may have any package.
    lowest: "{{ reported | max if reported else (releases + [wanted | int]) | min }}"
    highest: "{{ (releases + [wanted | int]) | max }}"
