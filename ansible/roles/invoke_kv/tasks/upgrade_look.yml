# What upgrade.yml has to do on this host, before anything is touched: invoke_kv_step is `repair` for a node that does
# not run, `upgrade`, which may be a way back, `restart`, or empty. invoke_kv_story tells it.
#
# The package may be newer than the process: a run was cut off between the two, or apt upgraded it. Where dpkg was cut
# off it first ends what it was in the middle of, if it can.
- name: Ask what is installed, and what runs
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
        readlink "/proc/$(systemctl show --property=MainPID --value invoke-kv.service)/exe" || true
      - sh
      - "{{ ansible_check_mode }}"
      - "{{ invoke_kv_data_dir }}"
  environment:
    DEBIAN_FRONTEND: noninteractive
  register: invoke_kv_query
  changed_when: false
  check_mode: false

- name: The host has a node
  ansible.builtin.assert:
    that: "'Node=no' not in invoke_kv_query.stdout"
    fail_msg: >-
      {{ inventory_hostname }} has no node yet: site.yml founds a cluster, add-node.yml adds a host to one. Nothing was
      changed
    quiet: true

- name: Make the repository known
  ansible.builtin.include_tasks: repository.yml
  when: invoke_kv_repository | length > 0

- name: Find out which version is wanted
  ansible.builtin.import_tasks: wanted.yml

- name: Decide what to do
  ansible.builtin.set_fact:
    invoke_kv_step: "{{ step }}"
    invoke_kv_story: "{{ stories[step] }}"
  vars:
    said: "{{ invoke_kv_query.stdout }}"
    # One that starts again and again does not run.
    runs: >-
      {{ said is search('ActiveState=(active|reloading)') or
      (said is search('ActiveState=activating') and 'SubState=auto-restart' not in said and said is search('NRestarts=0')) }}
    step: >-
      {{ 'repair' if not runs else 'upgrade' if invoke_kv_installed != invoke_kv_wanted or 'Damaged=yes' in said
      else 'restart' if '(deleted)' in said else '' }}
    stories:
      "": runs {{ invoke_kv_wanted }} already
      restart: restarted, since it ran what was installed before {{ invoke_kv_wanted }}
      repair: did not run, repaired with {{ invoke_kv_wanted }}
      upgrade: from {{ invoke_kv_installed or 'a package in pieces' }} to {{ invoke_kv_wanted }}

- name: Ask for the feature level that the cluster uses
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['cluster', 'level', '--json'] }}"
  register: invoke_kv_level
  changed_when: false
  failed_when: false # releases from before level 3 do not know the command
  check_mode: false

- name: The version can work with the cluster's data
  ansible.builtin.assert:
    that: invoke_kv_step == '' or used | length == 0 or used | max <= invoke_kv_wanted_level | int <= used | max + 1
    fail_msg: >-
      {{ inventory_hostname }} cannot have {{ invoke_kv_wanted }}, which knows feature level {{ invoke_kv_wanted_level }}: the
      cluster uses level {{ used | max }},
      {% if invoke_kv_wanted_level | int < used | max %}
      and its data cannot be opened by releases before that. Only a backup from before leads back (restore.yml).
      {% else %}
      and releases go through every level: upgrade to one of level {{ used | max + 1 }} first, and have the cluster use it
      (invoke-kv cluster level {{ used | max + 1 }}).
      {% endif %}
      Nothing was changed
    quiet: true
  vars:
    used: >-
      {{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='invoke_kv_level') | selectattr('rc', 'defined')
      | selectattr('rc', 'equalto', 0) | map(attribute='stdout') | map('from_json') | map(attribute='level') | list }}
