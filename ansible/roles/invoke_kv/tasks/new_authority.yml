# Replaces ca.pem with a new CA, and writes both CAs to trusted.pem. If trusted.pem exists, an earlier rotation is
# unfinished and no further CA is created. The task can be repeated after an interruption, because trusted.pem.new keeps
# the old CA until trusted.pem is complete. rotate-certs.yml reissues client.pem once all nodes trust the new CA.
- name: Create a new CA alongside the old one
  ansible.builtin.command:
    argv:
      - sh
      - -euc
      - |
        now=$(date -u +%Y%m%dT%H%M%SZ)
        cd "$1"
        if [ ! -e trusted.pem.new ]; then
          cp ca.pem trusted.pem.part
          mv trusted.pem.part trusted.pem.new
        fi
        if [ ! -e ca.pem ] || cmp -s ca.pem trusted.pem.new; then
          for name in ca.key ca.pem; do
            [ ! -e $name ] || mv $name $name.old-$now
          done
        fi
        "$2" . "$3" ""
        cat trusted.pem.new ca.pem >trusted.pem.part
        [ ! -e ca.pem.previous ] || cat ca.pem.previous >>trusted.pem.part
        mv trusted.pem.part trusted.pem
        rm trusted.pem.new
      - sh
      - "{{ invoke_kv_pki_dir }}"
      - "{{ invoke_kv_make_certs | realpath }}"
      - "{{ invoke_kv_cluster }}"
    creates: "{{ invoke_kv_pki_dir }}/trusted.pem"
  environment:
    DAYS: "{{ invoke_kv_certificate_days }}"
  delegate_to: localhost
  become: false
  run_once: true # noqa run-once
