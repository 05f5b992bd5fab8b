- name: Create the project
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['project', 'create', invoke_kv_first_project] }}"
  register: invoke_kv_created
  changed_when: invoke_kv_created.rc == 0
  failed_when: invoke_kv_created.rc != 0 and invoke_kv_created.stderr is not search(invoke_kv_reasons.project_exists)
  run_once: true

- name: Create a token
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['project', 'token', 'add', invoke_kv_first_project, 'readwrite'] }}"
  register: invoke_kv_token
  changed_when: true
  no_log: true
  run_once: true

- name: Save the token on the controller
  ansible.builtin.command:
    argv: [sh, -euc, 'umask 077; mkdir -p "$1"; cat >"$1/$2.token"', sh, "{{ invoke_kv_secrets_dir }}", "{{ invoke_kv_first_project }}"]
    stdin: "{{ invoke_kv_token.stdout | regex_search('ikv_\\S+') }}"
  changed_when: true
  no_log: true
  delegate_to: localhost
  become: false
  run_once: true

# The one secret that a playbook shows, and only when it is made.
- name: Show how to connect an application
  ansible.builtin.debug:
    msg: |
      The cluster {{ invoke_kv_cluster }} is ready. To connect with the npm package invoke-kv:

      import { connect } from 'invoke-kv';
      const store = await connect({
        nodes: {{ nodes | to_json }},
        tls: { ca: {{ (invoke_kv_pki_dir ~ '/ca.pem') | to_json }} },
      });
      const kv = store.project({{ invoke_kv_first_project | to_json }}, {
        token: {{ invoke_kv_token.stdout | regex_search('ikv_\S+') | to_json }},
      });
      await kv.set('greeting', 'hello');
      console.log(await kv.get('greeting'));

      On other machines it needs ca.pem as well. The token is kept in {{ invoke_kv_secrets_dir }}/{{ invoke_kv_first_project }}.token
  run_once: true
  vars:
    nodes: "{{ invoke_kv_members | map(attribute='shown') | map('regex_replace', '$', ':' ~ invoke_kv_client_port) | list }}"
