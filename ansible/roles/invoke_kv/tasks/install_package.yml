# Installs the packages invoke_kv_to_install, files on the host, whatever state an earlier attempt left.
- name: Install the packages
  ansible.builtin.command:
    argv: "{{ ['sh', '-euc', script, 'sh'] + invoke_kv_to_install }}"
  vars:
    # Releases from before level 3 open databases in an older form only: the server that is installed now writes them so,
    # while the node is stopped. apt does nothing at all while a package is in pieces whose file it does not know: dpkg
    # puts it together.
    script: |
      for file; do
        case $(dpkg-deb --show --showformat='${Package} ${Provides}' "$file") in
          *invoke-kv-level*) ;;
          'invoke-kv '*)
            if invoke-kvd --help 2>/dev/null | grep -q go-back && [ -s "$KV_DATA/identity" ]; then
              systemctl stop invoke-kv.service
              runuser -u invoke-kv -- invoke-kvd go-back --config "$KV_CONFIG"
            fi ;;
        esac
      done
      keep='--force-confdef --force-confold'
      dpkg $keep --configure -a || true
      case $(dpkg-query --show --showformat='${db:Status-Eflag}' invoke-kv 2>/dev/null) in
        reinstreq) dpkg $keep --install "$@" || true ;;
      esac
      apt-get install -y -q --fix-broken --reinstall --allow-downgrades --no-install-recommends \
        -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
  environment:
    DEBIAN_FRONTEND: noninteractive
    KV_CONFIG: "{{ invoke_kv_etc }}/invoke-kvd.conf"
    KV_DATA: "{{ invoke_kv_data_dir }}"
  changed_when: true
