- name: Create the project
  ansible.builtin.command:
    argv: "{{ invoke_kv_cli + ['project', 'create', invoke_kv_first_project] }}"
  register: invoke_kv_created
  changed_when: invoke_kv_created.rc == 0
  failed_when: invoke_kv_created.rc != 0 and invoke_kv_created.stderr is not search(invoke_kv_reasons.project_exists)
  run_once: true

- name: Create a token
  ansible.builtin.import_tasks: issue_secret.yml
  vars:
    invoke_kv_issue: [project, token, add, "{{ invoke_kv_first_project }}", readwrite]
    invoke_kv_issue_file: "{{ invoke_kv_first_project }}.token"

- name: Show how to connect an application
  ansible.builtin.debug:
    msg: |
      The cluster {{ invoke_kv_cluster }} is ready. To connect with the npm package invoke-kv:

      import { connect } from 'invoke-kv';
      import { readFileSync } from 'node:fs';
      const store = await connect({
        nodes: {{ nodes | to_json }},
        tls: { ca: {{ (invoke_kv_pki_dir ~ '/ca.pem') | to_json }} },
      });
      const kv = store.project({{ invoke_kv_first_project | to_json }}, {
        token: readFileSync({{ (invoke_kv_secrets_dir ~ '/' ~ invoke_kv_first_project ~ '.token') | to_json }}, 'utf8').trim(),
      });
      await kv.set('greeting', 'hello');
      console.log(await kv.get('greeting'));

      On other machines, the application needs copies of ca.pem and the token file.
  run_once: true
  vars:
    nodes: "{{ invoke_kv_members | map(attribute='shown') | map('regex_replace', '$', ':' ~ invoke_kv_client_port) | list }}"
