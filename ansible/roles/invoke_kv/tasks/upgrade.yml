# Include upgrade_look.yml first.
- name: Check the shard files again, because shards can move during the upgrade
  ansible.builtin.import_tasks: truncated_files.yml

- name: Restart a node that runs an outdated executable
  ansible.builtin.include_tasks: restart.yml
  when: invoke_kv_step == 'restart' and not ansible_check_mode

- name: Upgrade or roll back
  when: invoke_kv_step == 'upgrade'
  block:
    - name: Find the installed package for a rollback
      ansible.builtin.include_tasks: find_package.yml
      vars:
        invoke_kv_find: "{{ invoke_kv_installed }}"
      when: invoke_kv_installed | length > 0

    - name: Record the rollback package
      ansible.builtin.set_fact:
        invoke_kv_kept: "{{ invoke_kv_brought if invoke_kv_installed else invoke_kv_new }}"

    - name: Wait until it is safe to stop the node
      ansible.builtin.import_tasks: wait_healthy.yml

    - name: Upgrade this node
      when: not ansible_check_mode
      block:
        - name: Install the packages
          ansible.builtin.include_tasks: install_package.yml
          vars:
            invoke_kv_to_install: "{{ invoke_kv_new }}"

        - name: Check that the new version accepts the configuration
          ansible.builtin.command: runuser -u invoke-kv -- invoke-kvd --check-config --config {{ invoke_kv_etc }}/invoke-kvd.conf
          changed_when: false

        - name: Restart the node
          ansible.builtin.command: "{{ item }}"
          loop:
            - systemctl daemon-reload
            - timeout {{ invoke_kv_wait_s }} systemctl restart invoke-kv.service
          changed_when: true

        - name: Wait until the node has caught up
          ansible.builtin.import_tasks: wait_healthy.yml

        - name: Clear the pending-restart flag
          ansible.builtin.file:
            path: "{{ invoke_kv_restart_mark }}"
            state: absent
          changed_when: false
      rescue:
        - name: Look for corrupt replicas
          ansible.builtin.import_tasks: corrupt_nodes.yml

        - name: Keep the new version on a node that has a corrupt replica
          ansible.builtin.fail:
            msg: >-
              {{ inventory_hostname }} has a corrupt replica. It was not rolled back, because the old version may be unable
              to open or repair it; the remaining nodes were not changed. If the replica is not rebuilt, replace the node
              (replace-node.yml). Then run this playbook again. See docs/corruption.md.
          when: invoke_kv_node_id | int in invoke_kv_corrupt_nodes

        - name: Reinstall the old package
          ansible.builtin.include_tasks: install_package.yml
          vars:
            invoke_kv_to_install: "{{ invoke_kv_kept }}"
            invoke_kv_reverting: true

        # The node may still be starting, or systemd may have stopped retrying.
        - name: Restart the node with the old version
          ansible.builtin.command: "{{ item }}"
          loop:
            - systemctl daemon-reload
            - systemctl reset-failed invoke-kv.service
            - systemctl restart invoke-kv.service
          changed_when: true

        - name: Wait until the node has caught up
          ansible.builtin.import_tasks: wait_healthy.yml

        - name: Report the failure
          ansible.builtin.fail:
            msg: >-
              {{ inventory_hostname }} did not become healthy with version {{ invoke_kv_wanted }} and was rolled back to
              {{ invoke_kv_installed }}; the remaining nodes were not changed. The cause is shown above and
              in its journal (journalctl -u invoke-kv).
