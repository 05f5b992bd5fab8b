# A three-node cluster. Copy this directory to a secure location, because the playbooks store the CA (pki/) and
# the generated secrets (secrets/) in it.
invoke_kv:
  hosts:
    kv1.example.org:
      invoke_kv_node_id: 1
      invoke_kv_address: 10.0.0.1
    kv2.example.org:
      invoke_kv_node_id: 2
      invoke_kv_address: 10.0.0.2
    kv3.example.org:
      invoke_kv_node_id: 3
      invoke_kv_address: 10.0.0.3
    # An optional non-voting read replica, for backups or for reads in another region:
    # kv4.example.org:
    #   invoke_kv_node_id: 4
    #   invoke_kv_address: 10.9.0.4
    #   invoke_kv_role: reader
