- name: Write the targets for Prometheus
  ansible.builtin.template:
    src: prometheus-targets.{{ 'json' if invoke_kv_prometheus_targets_file | lower is match('.*[.]json$') else 'yml' }}.j2
    dest: "{{ invoke_kv_prometheus_targets_file }}"
    mode: "0644"
  delegate_to: localhost
  become: false
  run_once: true
  when: invoke_kv_prometheus_targets_file | length > 0
