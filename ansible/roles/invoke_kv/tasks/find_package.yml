# Finds version invoke_kv_find among the packages kept on the host, or in apt. Sets invoke_kv_brought to the package
# files, and invoke_kv_provides to the Provides field.
- name: Find the package
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        is_there() {
          for file in /var/cache/invoke-kv/*.deb; do
            found=$(dpkg-deb --show --showformat='${Package} ${Version}' "$file" 2>/dev/null) || continue
            [ "$found" != "invoke-kv $1" ] || return 0
          done
          return 1
        }
        if ! is_there "$1"; then
          [ "$2" != True ] || exit 0
          install -d /var/cache/invoke-kv
          cd /var/cache/invoke-kv
          apt-get download -q "invoke-kv=$1" >&2
          is_there "$1"
        fi
        echo "$file"
        dpkg-deb --field "$file" Provides
      - sh
      - "{{ invoke_kv_find }}"
      - "{{ ansible_check_mode }}"
  register: invoke_kv_package
  changed_when: false
  failed_when: false
  check_mode: false

- name: Check that the package exists
  ansible.builtin.assert:
    that: invoke_kv_package.rc == 0
    fail_msg: >-
      Cannot find the package invoke-kv {{ invoke_kv_find }} on {{ inventory_hostname }}, either in the package cache
      /var/cache/invoke-kv or through apt. Add the package file to invoke_kv_package_files. Nothing was changed
    quiet: true

- name: Record the package path
  ansible.builtin.set_fact:
    invoke_kv_brought: "{{ invoke_kv_package.stdout_lines[:1] }}"
    invoke_kv_provides: "{{ invoke_kv_package.stdout_lines[1:] | join }}"
