# Finds the reachable hosts, and installs Python where it is missing. An unreachable host does not stop the run unless
# invoke_kv_needs_all is set. The playbook continues with the group invoke_kv_up.
- name: Connect to the host
  ansible.builtin.raw: |
    command -v python3 >/dev/null && exit 0
    {% if ansible_check_mode %}
    echo 'cannot check this host without Python; run without --check to install it' >&2
    exit 1
    {% else %}
    export DEBIAN_FRONTEND=noninteractive
    { apt-get update -q && apt-get install -y -q --no-install-recommends python3 python3-apt; } >&2 || exit 1
    echo 'Python is new'
    {% endif %}
  register: invoke_kv_reached
  ignore_unreachable: true
  changed_when: "'Python is new' in invoke_kv_reached.stdout | default('')"
  check_mode: false

- name: Group the hosts by whether they are reachable
  ansible.builtin.group_by:
    key: "invoke_kv_{{ 'down' if invoke_kv_reached.unreachable | default(false) else 'up' }}"
  changed_when: false

- name: Check that enough hosts are reachable
  ansible.builtin.assert:
    that: groups.invoke_kv_up is defined and (groups.invoke_kv_down is not defined or not invoke_kv_needs_all | default(false))
    fail_msg: >-
      {% for host in groups.invoke_kv_down | default([]) %}
      {{ host }} did not answer: {{ hostvars[host].invoke_kv_reached.msg | default('') | trim }}
      {% endfor %}
      Nothing was changed
    quiet: true
  run_once: true
